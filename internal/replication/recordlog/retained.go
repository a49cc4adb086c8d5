package recordlog

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/internal/spool"
	"github.com/remora-storage/remora/internal/replication/local"
	"github.com/remora-storage/remora/internal/replication/wire"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// Retained is the part of a leader's log that was compacted from memory but that a follower still
// needs. It makes the cost of catching up depend on what the follower missed, not on the size of
// the volume.
//
//  1. When the log in memory is compacted, evict queues the entries that a follower needs.
//  2. Flush writes them to the spool, outside the log's lock. The applier calls Flush, so a slow
//     disk slows the owner instead of growing the queue.
//  3. The follower requests the entries with Next, at its own pace, until Raft can take over again.
//     A follower that has reached the end before then is reminded at once to request more.
//  4. Flush also frees the entries that no follower needs or that exceed the budget. A follower
//     whose entries were freed gets a state transfer.
type Retained struct {
	log *Log

	// Guarded by Log.mu.
	queue     []evicted
	after     uint64 // if active, the spool and the queue hold the entries after this index
	active    bool
	keepUntil int // the tick at which the log is dropped unless this replica leads
	term      uint64
	termStart uint64 // start of the available log when this replica became the leader
	// The recipient of a state transfer needs the entries after hold, until the tick holdUntil.
	hold      uint64
	holdUntil int

	budget atomic.Int64
	bytes  atomic.Int64

	mu      sync.Mutex // acquired before Log.mu
	spool   *spool.Spool
	encoder wire.Encoder
}

// evicted is a run of entries that is waiting to be written to the spool.
type evicted struct {
	message  pb.Message
	payloads payloadMap
}

// payloadMap is a wire.Source that needs no lock.
type payloadMap map[record.Name]wire.Payload

func (m payloadMap) Payload(n record.Name) (wire.Payload, error) {
	if p, ok := m[n]; ok {
		return p, nil
	}
	return wire.Payload{}, fmt.Errorf("record %v: %w", n, errNoContent)
}

// ErrNotRetained means that a follower is missing entries that the leader no longer has.
var ErrNotRetained = errors.New("the leader has not retained the log entries that this replica is missing")

const (
	// holdTicks is how long the log is retained after a state transfer, so that the recipient can
	// request it.
	holdTicks = 1200
	// A follower that has been silent for holdSilentTicks is down, and is not that recipient.
	holdSilentTicks = 400
	// reelectionTicks is how long a former leader keeps the log while it knows of no successor.
	reelectionTicks = 200
	// spoolSegmentFactor times PeersConfig.LogBytes is the size of a segment of the spool.
	spoolSegmentFactor = 2
	// spoolBufferBytes fits most messages of the spool.
	spoolBufferBytes = 1<<20 + 64<<10
)

// SetBudget sets the disk space that the retained log may use. Flush enforces it.
func (r *Retained) SetBudget(bytes int64) { r.budget.Store(bytes) }

// Bytes returns the disk space that the retained log uses.
func (r *Retained) Bytes() int64 { return r.bytes.Load() }

// holdForTransfer retains the log from its current start, for the recipient of a state transfer.
func (r *Retained) holdForTransfer() {
	l := r.log
	if l.Restore.serving == 0 && l.ticks >= r.holdUntil {
		r.hold = l.core.Base()
	}
	r.holdUntil = l.ticks + holdTicks
}

// neededAfter returns the lowest index after which a follower needs entries that are still
// available. base is the start of the log in memory.
func (r *Retained) neededAfter(base uint64) (index uint64) {
	l := r.log
	index = ^uint64(0)
	start := base
	if r.active {
		start = r.after
	}
	leader, term := l.core.Leader()
	if l.core.Leads() {
		r.keepUntil = l.ticks + reelectionTicks
	} else if leader != 0 {
		r.keepUntil = 0
	}
	switch {
	case l.ticks >= r.keepUntil || l.replica.IsWitness():
		return index
	case !l.core.Leads():
		// A leader steps down if a stalled disk silences its quorum, and is usually elected again.
		return start
	case term != r.term:
		r.term, r.termStart = term, start
		if r.active { // learners have no known position yet
			r.hold, r.holdUntil = start, l.ticks+holdTicks
		}
	}
	holding := l.Restore.serving > 0 || l.ticks < r.holdUntil
	l.core.EachFollower(func(id, match uint64) {
		if match == 0 && slices.Contains(l.core.Members().Voters, id) {
			// The voter has not responded in this term, so assume that it has the log up to
			// termStart.
			match = r.termStart
		}
		if match < start && holding && l.core.SilentTicks(id) < holdSilentTicks {
			match = max(r.hold, start)
		}
		if match >= start && match < min(index, l.core.Base()) && !l.replica.Wanted().IsWitness(id) {
			index = match
		}
	})
	return index
}

// evict queues the entries after base, which are being compacted from memory, if a follower needs
// them. term is the term of the entry at base.
func (r *Retained) evict(base, term uint64, entries []pb.Entry) {
	l := r.log
	if len(entries) == 0 {
		return
	}
	if r.budget.Load() == 0 || r.neededAfter(base) >= l.core.Base() {
		r.active, r.queue = false, nil
		return
	}
	e := evicted{pb.Message{Type: pb.MsgApp, From: l.replica.ID, Index: base, LogTerm: term, Entries: entries},
		payloadMap{}}
	for i := range entries {
		if _, name, err := consensus.DecodeName(entries[i].Data); err == nil {
			if p, err := l.sender.Payload(name); err == nil { // Flush reports a missing payload
				e.payloads[name] = p
				p.Record.Buffer.Retain()
			}
		}
	}
	if !r.active {
		r.active, r.after = true, base
	}
	r.queue = append(r.queue, e)
}

// Flush writes the queued entries to disk, and frees the entries that are unneeded or exceed the
// budget.
func (r *Retained) Flush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flush()
}

func (r *Retained) flush() {
	l := r.log
	l.mu.Lock()
	if !r.active && r.spool.Bytes() == 0 {
		l.mu.Unlock()
		return
	}
	queue, needed := r.queue, r.neededAfter(l.core.Base())
	if r.queue = nil; !r.active {
		needed = ^uint64(0)
	}
	l.mu.Unlock()

	err := r.write(queue)
	for _, e := range queue {
		for _, p := range e.payloads {
			p.Record.Buffer.Release()
		}
	}
	r.spool.DropThrough(needed)
	if budget := r.budget.Load(); err == nil && r.spool.Bytes() > budget {
		r.spool.Shrink(budget)
		err = fmt.Errorf("the retained log exceeds its disk space limit of %d bytes", budget)
	}
	if err != nil {
		l.replica.Logger.Warn("dropped the log retained for a follower, which now needs a state transfer", "err", err)
	}
	r.publish()
}

// publish updates the recorded size and range from the spool's current contents.
func (r *Retained) publish() {
	r.bytes.Store(r.spool.Bytes())
	have, ok := r.spool.Range()
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	switch {
	case len(r.queue) > 0 && (!ok || have.Last != r.queue[0].message.Index):
		r.after = r.queue[0].message.Index
	case ok:
		r.after = have.After
	default:
		r.active = false
	}
}

func (r *Retained) write(queue []evicted) error {
	if len(queue) == 0 {
		return nil
	}
	buf, memory := sharedbuf.Get(spoolBufferBytes)
	defer memory.Release()
	for _, e := range queue {
		for m := e.message; len(m.Entries) > 0; {
			body, n, err := r.encoder.AppendLogMessage(buf[:0], m, e.payloads)
			if err != nil {
				r.spool.Clear()
				return err
			}
			last := m.Entries[n-1]
			if err := r.spool.Append(spool.Range{After: m.Index, Last: last.Index}, body); err != nil {
				return err
			}
			m.Index, m.LogTerm, m.Entries = last.Index, last.Term, m.Entries[n:]
		}
	}
	return nil
}

// Drop frees the retained log at once, and reports whether that freed any space.
func (r *Retained) Drop() bool {
	if r.Bytes() == 0 {
		return false
	}
	r.SetBudget(0)
	r.Flush()
	return true
}

// Close frees the retained log permanently.
func (r *Retained) Close() {
	r.SetBudget(0)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spool.Clear()
	r.bytes.Store(0)
}

// Cursor is the position of a follower that reads the retained log.
type Cursor struct {
	Peer      uint64
	Committed uint64 // the follower needs no entry up to this index
	Last      uint64 // end of the follower's log; the first message may start at or before it
	started   bool
}

// Next returns the follower's next message, in buf if it fits. It returns nil when the follower has
// everything that is committed, or when Raft has resumed replicating to it.
func (r *Retained) Next(c *Cursor, buf []byte) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		r.flush()
		at, body, err := r.spool.Read(c.Committed, buf)
		if err != nil {
			r.spool.Clear()
			r.publish()
			r.log.replica.Logger.Warn("dropped the log retained for a follower, which now needs a state transfer",
				"peer", local.Name(c.Peer), "err", err)
			return nil, fmt.Errorf("%w: %w", ErrNotRetained, err)
		}
		if body == nil {
			var moved bool
			if at, body, moved, err = r.fromMemory(c, buf); moved {
				continue
			}
		}
		if err == nil && body != nil && at.After > max(c.Committed, c.Last) {
			err = ErrNotRetained
		}
		if err != nil || body == nil {
			return nil, err
		}
		c.Committed, c.started = at.Last, true
		return body, nil
	}
}

// fromMemory implements Next for entries that are still in memory. moved is true if entries were
// just evicted, so that the caller must retry from the spool.
func (r *Retained) fromMemory(c *Cursor, buf []byte) (at spool.Range, body []byte, moved bool, err error) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.core.Leads() || l.replica.Stopped() {
		return at, nil, false, local.ErrUnavailable
	}
	if len(r.queue) > 0 || c.started && l.core.Status().Peers[c.Peer].Match >= l.core.Base() {
		return at, nil, len(r.queue) > 0, nil
	}
	m := pb.Message{Type: pb.MsgApp, From: l.replica.ID, Index: max(c.Committed, l.core.Base())}
	if m.Index > max(c.Committed, c.Last) {
		return at, nil, false, ErrNotRetained
	}
	if m.LogTerm, m.Entries, err = l.core.Log(m.Index, retainedEntries); err != nil {
		return at, nil, false, fmt.Errorf("%w: %w", ErrNotRetained, err)
	}
	if len(m.Entries) == 0 {
		if m.Index > c.Committed { // no entries are left with which to verify the follower's log
			err = ErrNotRetained
		} else if c.started {
			// The log in memory may move on before the follower acknowledges these entries.
			l.Restore.remindNow()
		}
		return at, nil, false, err
	}
	body, n, err := l.sender.encoder.AppendLogMessage(buf[:0], m, &l.sender)
	if err != nil {
		return at, nil, false, fmt.Errorf("%w: %w", ErrNotRetained, err)
	}
	return spool.Range{After: m.Index, Last: m.Entries[n-1].Index}, body, false, nil
}

// retainedEntries is the most entries in one message from memory.
const retainedEntries = 512
