package telemetry

import "sync"

// interval is a stretch of the clock Now.
type interval struct{ start, end int64 }

// within cuts the interval to another. What lies outside gets the length 0.
func (i interval) within(o interval) interval {
	return interval{min(max(i.start, o.start), o.end), max(min(i.end, o.end), o.start)}
}

func (i interval) length() int64 { return max(i.end-i.start, 0) }

type eventKind uint8

const (
	eventSync     eventKind = iota // of the journal on this node
	eventAck                       // from sending to a peer until it said that it had synced
	eventElection                  // no leader was known
	eventCommit
)

// event is something that the volume's log did, or waited for.
type event struct {
	interval
	kind           eventKind
	peer           uint64 // of an answer
	waited, synced int64  // of an answer, as in Part
	lastSeq        uint64 // of a commit
}

// atPeer is when the records of an answer waited for the peer's sync, and that sync. They are put in the
// middle: nobody knows how much of the rest was the way there, and how much the way back.
func (e *event) atPeer() (queue, journal interval, known bool) {
	rest := e.length() - e.waited - e.synced
	queue.start = e.start + rest/2
	queue.end = queue.start + e.waited
	return queue, interval{queue.end, queue.end + e.synced}, e.synced > 0 && rest >= 0
}

// timelineEvents need only last from a commit until its waiters have woken: each copies what concerns it.
const timelineEvents = 128

// timeline has the newest events of a volume's log. A request that waited finds its parts there by their
// times, since one wait often spans two commits: the one under way, and its own.
type timeline struct {
	mu         sync.Mutex
	events     [timelineEvents]event // circular; a commit stands before all that ended after it
	count      uint64
	voters     []uint64 // but for this replica
	follows    bool     // another replica leads, and gets the answers
	leaderless int64    // since when no leader is known; 0: one is
}

func (t *timeline) at(n uint64) *event { return &t.events[n%timelineEvents] }

func (t *timeline) add(e event) {
	t.mu.Lock()
	t.addLocked(e)
	t.mu.Unlock()
}

func (t *timeline) addLocked(e event) {
	*t.at(t.count) = e
	t.count++
}

// Synced records a sync of this node's journal as soon as it is over, before the commit that follows from it.
func (v *VolumeRecorder) Synced(start, end int64) {
	if v != nil {
		v.timeline.add(event{kind: eventSync, interval: interval{start, end}})
	}
}

// SetGroup is told when the leader or the voters of the volume's group change. leader 0: none is known.
func (v *VolumeRecorder) SetGroup(self, leader uint64, voters []uint64) {
	if v == nil {
		return
	}
	t, now := &v.timeline, v.r.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.voters = t.voters[:0]
	for _, id := range voters {
		if id != self {
			t.voters = append(t.voters, id)
		}
	}
	t.follows = leader != 0 && leader != self
	switch {
	case leader == 0 && t.leaderless == 0:
		t.leaderless = now
	case leader != 0 && t.leaderless != 0:
		t.addLocked(event{kind: eventElection, interval: interval{t.leaderless, now}})
		t.leaderless = 0
	}
}
