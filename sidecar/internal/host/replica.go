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
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume/health"
)

// Replica is a replica that this process serves, for one of the pod's own volumes or for another
// pod.
type Replica struct {
	volume      string
	id          diskdir.ID
	witness     bool
	survivor    bool // opened as the sole survivor after a loss of quorum
	disk        *disks.Directory
	path        string                // the replica's directory
	done        chan struct{}         // closed when opening has succeeded or failed
	left        atomic.Bool           // see KeepOpen
	spent       atomic.Pointer[error] // see Host.Reopen
	beforeClose atomic.Pointer[func()]

	verifying string // latest verification request that was started; used only by poll
	verdict   atomic.Pointer[health.Verdict]

	mu      sync.Mutex
	group   hostedGroup // set once the replica is open
	keys    *seal.Keys  // shared with the owner, because the replica adds salts to the keys
	err     error       // why opening failed
	failed  time.Time
	stopped time.Time // when the replica was first seen to have stopped
}

// hostedGroup is a replica's end of its replica group. Tests substitute a fake.
type hostedGroup interface {
	Member() memberStatus
	Close(ctx context.Context) error
}

// memberStatus is a replica's view of its own state.
type memberStatus struct {
	Leader             uint64 // replica ID of the leader; 0 if unknown
	Term               uint64
	Applied, Committed uint64
	Written            int64  // bytes of the records committed since the replica was opened
	Replacing          bool   // a state transfer is in progress
	Replaced           bool   // a state transfer has started since the replica was opened
	Behind             uint64 // records up to the leader's last reported commit index that are not applied
	// CaughtUp is set if the replica has applied everything that the leader had committed a second
	// ago, or at the leader's first report.
	CaughtUp bool
	// Lagging is set if the replica is not CaughtUp, but has all content and was caught up a few
	// seconds ago. It still counts as in sync, except for a shutdown permit.
	Lagging bool

	WentAlone      bool // the survivor has become the only member; see replication.Group.WentAlone
	Last, LastTerm uint64
	Filled         bool  // all blocks are present and verified, or in a pinned snapshot
	Unfilled       bool  // some blocks are missing or about to be dropped
	Missing        int64 // bytes of missing blocks
	Kept           int64 // bytes of records that a witness retains
	Full           bool  // the replica's disk is full
	Excluded       bool  // the replica group continues without this replica because its disk is full
	Err            error // why the replica has stopped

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

// KeepOpen makes Close do nothing, so that requests in flight are not failed. The replica stays
// open until the process exits.
func (r *Replica) KeepOpen() { r.left.Store(true) }

// BeforeClose sets a function that Close calls first.
func (r *Replica) BeforeClose(stopOwner func()) { r.beforeClose.Store(&stopOwner) }

// Spent reports whether the replica is closing, or waits to be reopened.
func (r *Replica) Spent() bool { return r.spent.Load() != nil }

// retryAfter is the delay before another attempt to open a replica.
const retryAfter = 5 * time.Second

// shouldRetry reports whether another attempt to open the replica is due. Corruption is not
// retried, because the result would be the same.
func (r *Replica) shouldRetry() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	final := errors.Is(r.err, failure.ErrRestartRequired) || failure.State(r.err) == status.Damaged
	return r.err != nil && !final && time.Since(r.failed) > retryAfter
}

// ended reports whether a failed replica can recover only through reopen: it stopped after it was
// opened, or its journal has already been read.
func (r *Replica) ended() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.group != nil || errors.Is(r.err, failure.ErrRestartRequired)
}

// awaitOpen waits up to limit for the replica to open. It returns false and a nil error on timeout.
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

// open returns the replica's hostedGroup, or nil if the replica is not open.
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

// Close closes the replica. If the replica is still being opened, Close waits for that first.
func (r *Replica) Close() error {
	<-r.done
	r.spent.CompareAndSwap(nil, new(errors.New("the replica is closing")))
	if stopOwner := r.beforeClose.Load(); stopOwner != nil {
		(*stopOwner)()
	}
	group := r.open()
	if group == nil || r.left.Load() {
		return nil
	}
	return group.Close(context.Background())
}

// peerGroup adapts a replication.Group to the hostedGroup interface.
type peerGroup struct {
	*replication.Group
}

// fullThreshold is the free space below which status reports a replica's disk as full. A single
// FUSE write can be half this size.
const fullThreshold = 2 << 20

// Member returns the replica's view of its own state.
func (g *peerGroup) Member() memberStatus {
	st := g.Status()
	m := memberStatus{Applied: uint64(st.Applied), Committed: uint64(st.Committed), Err: st.Err, Replacing: st.ReplacingState, Replaced: st.Replaced}
	m.Written = g.CommittedBytes()
	if of := st.Group; of != nil {
		m.Leader, m.Term, m.Last, m.LastTerm = of.Leader, of.Term, of.Last, of.LastTerm
		m.CaughtUp = of.Known && m.Applied >= of.Settled
		m.Behind = max(of.Target, m.Applied) - m.Applied
	}
	if st.Witness != nil {
		m.Kept = st.Witness.Bytes
	}
	m.Filled, m.Unfilled, m.WentAlone = g.Filled(), g.Unfilled(), g.WentAlone()
	m.Lagging = !m.CaughtUp && m.Leader != 0 && !m.Unfilled && g.RecentlyCaughtUp()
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

// list returns the replicas, sorted by volume name and replica ID.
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
