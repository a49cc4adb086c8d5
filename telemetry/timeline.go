package telemetry

import "sync"

// interval is a time range on the clock of Now.
type interval struct{ start, end int64 }

// within clips i to o. An interval outside o gets length 0.
func (i interval) within(o interval) interval {
	return interval{min(max(i.start, o.start), o.end), max(min(i.end, o.end), o.start)}
}

func (i interval) length() int64 { return max(i.end-i.start, 0) }

type eventKind uint8

const (
	eventSync     eventKind = iota // a sync of the local journal
	eventAck                       // from sending records to a peer until it acknowledged syncing them
	eventElection                  // a period without a known leader
	eventCommit
)

// event is an action or wait of the volume's replicated log.
type event struct {
	interval
	kind           eventKind
	peer           uint64 // for eventAck, the peer's replica ID
	waited, synced int64  // for eventAck; see Part.Waited and Part.Synced
	lastSeq        uint64 // for eventCommit, the last sequence number covered
}

// atPeer estimates when the acknowledged records were queued at the peer and when the peer synced
// them. Both intervals are centered in the round trip, because the split of network time between
// the two directions is unknown.
func (e *event) atPeer() (queue, journal interval, known bool) {
	rest := e.length() - e.waited - e.synced
	queue.start = e.start + rest/2
	queue.end = queue.start + e.waited
	return queue, interval{queue.end, queue.end + e.synced}, e.synced > 0 && rest >= 0
}

// timelineEvents is the capacity of a timeline. Events only need to be retained until the waiters
// of a commit have woken up, because each waiter copies the events that it needs.
const timelineEvents = 128

// timeline holds the most recent events of a volume's log. A request that waited for a commit
// selects its parts by time, because one wait often spans two commits: the one already in progress
// and the request's own.
type timeline struct {
	mu sync.Mutex
	// events is a circular buffer. A commit precedes all events that ended after it.
	events     [timelineEvents]event
	count      uint64
	voters     []uint64 // voting members, excluding this replica
	leader     uint64   // another replica that is the leader and receives the acknowledgments, or 0
	leaderless int64    // when the leader became unknown, or 0 if there is a leader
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

// Synced records a sync of the local journal. Call it as soon as the sync completes, before
// recording the resulting commit.
func (v *VolumeRecorder) Synced(start, end int64) {
	if v != nil {
		v.timeline.add(event{kind: eventSync, interval: interval{start, end}})
	}
}

// SetGroup must be called when the leader or the voters of the volume's replica group change. A
// leader of 0 means that no leader is known.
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
	if t.leader = leader; leader == self {
		t.leader = 0
	}
	switch {
	case leader == 0 && t.leaderless == 0:
		t.leaderless = now
	case leader != 0 && t.leaderless != 0:
		t.addLocked(event{kind: eventElection, interval: interval{t.leaderless, now}})
		t.leaderless = 0
	}
}
