package recordlog

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/internal/replication/internal/flow"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// Throttle paces the owner at the rate that package flow allows. It limits only an owner whose
// replica leads, which is the case unless that replica is being rebuilt.
type Throttle struct {
	log *Log

	// Guarded by Log.mu.
	controller flow.Controller
	committed  int64             // total size of the committed records
	applied    map[uint64]uint64 // the applied index that each follower has reported
	followers  []flow.Follower

	limited atomic.Bool

	mu    sync.Mutex // acquired after Log.mu
	limit flow.Limit
	debt  int64     // bytes appended in excess of the limit, as of the time paid
	paid  time.Time // when the debt was last reduced
}

// annotate adds this replica's applied index to a response to the leader.
func (t *Throttle) annotate(m *pb.Message) {
	if m.Type == pb.MsgAppResp || m.Type == pb.MsgHeartbeatResp {
		wire.SetApplied(m, uint64(t.log.replica.Applied()))
	}
}

func (t *Throttle) observe(m *pb.Message) {
	if index := wire.CutApplied(m); index > 0 {
		t.applied[m.From] = index
	}
}

// unapplied estimates the size of the committed records up to an index that a follower has not
// applied. It is 0 for a witness, and for an older version, which does not report what it applied.
func (t *Throttle) unapplied(follower, index uint64) int64 {
	applied := t.applied[follower]
	if applied == 0 || applied >= index || t.log.replica.Wanted().IsWitness(follower) {
		return 0
	}
	return t.controller.Backlog(applied) - t.controller.Backlog(index)
}

func (t *Throttle) tick() {
	l := t.log
	if !l.core.Leads() || l.core.Alone() {
		clear(t.applied)
		t.controller = flow.Controller{}
		t.set(flow.Limit{})
		return
	}
	t.followers = t.followers[:0]
	learners := l.core.Members().Learners
	l.core.EachFollower(func(id, match uint64) {
		if match > 0 && !slices.Contains(l.Room.plan.excluded, id) {
			// An older version does not report what it has applied.
			t.followers = append(t.followers, flow.Follower{ID: id, Applied: cmp.Or(t.applied[id], match),
				Learner: slices.Contains(learners, id)})
		}
	})
	t.set(t.controller.Tick(flow.Position{Index: uint64(l.committed), Bytes: t.committed}, t.followers))
}

func (t *Throttle) set(limit flow.Limit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.limit.BytesPerTick == 0 {
		t.debt, t.paid = 0, time.Time{}
	}
	t.limit = limit
	t.limited.Store(limit.BytesPerTick > 0)
}

// charge counts a record that the owner has appended.
func (t *Throttle) charge(bytes int64) {
	if t.limited.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.debt += bytes
	}
}

// Limited reports whether the owner is being paced.
func (t *Throttle) Limited() bool { return t.limited.Load() }

// Delay returns how long the owner must wait before its next change, at most one tick.
func (t *Throttle) Delay(now time.Time, tick time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate := float64(t.limit.BytesPerTick)
	if rate == 0 {
		return 0
	}
	if !t.paid.IsZero() { // unused allowance is kept for one tick, since timers fire late
		t.debt = int64(max(float64(t.debt)-rate*float64(now.Sub(t.paid))/float64(tick), -rate))
	}
	t.paid = now
	return time.Duration(min(max(float64(t.debt), 0)/rate, 1) * float64(tick))
}
