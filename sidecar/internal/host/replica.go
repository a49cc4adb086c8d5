package host

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/replication"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// hosted is one replica that this process serves: of the pod's own volume or of another's.
type Replica struct {
	volume   string
	id       diskdir.ID
	witness  bool
	survivor bool // it was opened as the one that goes on alone
	disk     *disks.Directory
	path     string        // its directory
	done     chan struct{} // closed when it is open, or has failed
	left     atomic.Bool   // to the end of the process: its owner has requests under way that cannot be answered

	verifying string // the request to compare that was taken last; by poll alone
	verdict   atomic.Pointer[health.Verdict]

	mu      sync.Mutex
	group   hostedGroup // set when it is open
	keys    *seal.Keys  // that the group learns salts for: its owner must use the same
	err     error       // why it is not
	failed  time.Time
	stopped time.Time // when that was noticed of one that was open
}

// hostedGroup is a replica's part of its group.
type hostedGroup interface {
	Member() memberStatus
	Close(ctx context.Context) error
}

// memberStatus is what a replica knows of itself.
type memberStatus struct {
	Leader             uint64 // replica ID; 0: none is known
	Term               uint64
	Applied, Committed uint64
	Replacing          bool   // its state is being replaced by a peer's
	Replaced           bool   // it was, or is being, since it was opened
	Behind             uint64 // log positions that its leader had committed when it said so last, and it has not applied
	CaughtUp           bool   // has applied all that its leader had committed a second ago, or when it said so first
	WentAlone          bool   // is the group, which has lost the majority of its disks (replication.Group.WentAlone)
	Last, LastTerm     uint64
	Filled             bool  // has every block of every blob, verified
	Unfilled           bool  // has not, or is about to lose some
	Missing            int64 // bytes that are not here yet
	Kept               int64 // bytes of records that a witness keeps
	Full               bool  // its disk takes no more
	Excluded           bool  // the group continues without it, because its disk is full
	Err                error // why it has stopped

	CatchUp *status.CatchUp
}

// ID returns the replica ID.
func (r *Replica) ID() diskdir.ID { return r.id }

// Path returns the replica's directory.
func (r *Replica) Path() string { return r.path }

// Keys returns the encryption keys that the replica was opened with, or nil if it is not encrypted.
func (r *Replica) Keys() *seal.Keys {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.keys
}

// Group returns the replica's end of its replica group, or nil if the replica is not open.
func (r *Replica) Group() *replication.Group {
	if g, ok := r.open().(*peerGroup); ok {
		return g.Group
	}
	return nil
}

// KeepOpen makes Close do nothing, so that requests in flight are not failed. The replica stays open
// until the process exits.
func (r *Replica) KeepOpen() { r.left.Store(true) }

// retryAfter is how long a replica that could not be opened is left alone.
const retryAfter = 5 * time.Second

// again tells whether it is time to open it anew after a failure. Damage stays: another try finds the same.
func (r *Replica) shouldRetry() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	final := errors.Is(r.err, failure.ErrRestartRequired) || failure.State(r.err) == status.Damaged
	return r.err != nil && !final && time.Since(r.failed) > retryAfter
}

// ended tells that the replica has stopped, or will not be opened again by this process.
func (r *Replica) ended() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.group != nil || errors.Is(r.err, failure.ErrRestartRequired)
}

// opened waits a while until the replica is open or has failed.
func (r *Replica) awaitOpen(ctx context.Context, limit time.Duration) (bool, error) {
	select {
	case <-r.done:
	case <-time.After(limit):
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err == nil, r.err
}

// open returns the group of a replica that is open.
func (r *Replica) open() hostedGroup {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.group
}

func (r *Replica) status() memberStatus {
	r.mu.Lock()
	group, err := r.group, r.err
	r.mu.Unlock()
	if group == nil {
		return memberStatus{Err: err}
	}
	return group.Member()
}

// close gives the replica back, also one that is just being opened.
func (r *Replica) Close() error {
	<-r.done
	group := r.open()
	if group == nil || r.left.Load() {
		return nil
	}
	return group.Close(context.Background())
}

// peerGroup is a replica's part of its group.
type peerGroup struct {
	*replication.Group
}

// full is how little room makes a replica's disk full in status: a request of the kernel may bring half of it.
const fullThreshold = 2 << 20

// Member is what the replica knows of itself.
func (g *peerGroup) Member() memberStatus {
	st := g.Status()
	m := memberStatus{Applied: uint64(st.Applied), Committed: uint64(st.Committed), Err: st.Err, Replacing: st.ReplacingState, Replaced: st.Replaced}
	if of := st.Group; of != nil {
		m.Leader, m.Term, m.Last, m.LastTerm = of.Leader, of.Term, of.Last, of.LastTerm
		m.CaughtUp = of.Known && m.Applied >= of.Settled
		m.Behind = max(of.Target, m.Applied) - m.Applied
	}
	if st.Witness != nil {
		m.Kept = st.Witness.Bytes
	}
	m.Filled, m.Unfilled, m.WentAlone = g.Filled(), g.Unfilled(), g.WentAlone()
	m.Missing = g.FillStatus().AbsentBytes
	room, known := g.RoomHere()
	if p, ok := g.Progress(); ok {
		m.CatchUp = &status.CatchUp{Remaining: p.Remaining, Rate: p.Rate, ETASeconds: int64(p.ETA.Seconds())}
	}
	m.Excluded = st.Space.Excluded
	m.Full = known && room < fullThreshold || m.Excluded
	return m
}

// replicaSet holds the replicas that this process serves.
type replicaSet struct {
	// mu is never held while calling into a replica group, because the group calls back into this
	// package with its own lock held.
	mu   sync.Mutex
	byID map[diskdir.ID]*Replica
}

func (s *replicaSet) has(id diskdir.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id] != nil
}

func (s *replicaSet) remove(id diskdir.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

// list is what is served here.
func (s *replicaSet) list() []*Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.byID), func(a, b *Replica) int {
		return cmp.Or(strings.Compare(a.volume, b.volume), cmp.Compare(a.id, b.id))
	})
}

func (s *replicaSet) peerGroup(to uint64) *peerGroup {
	s.mu.Lock()
	r := s.byID[diskdir.ID(to)]
	s.mu.Unlock()
	if r == nil {
		return nil
	}
	g, _ := r.open().(*peerGroup)
	return g
}
