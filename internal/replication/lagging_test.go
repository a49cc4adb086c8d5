package replication_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/members"
)

// TestSlowCatchUpDoesNotBlockWrites checks that the leader bounds the log it keeps for a replica
// that is catching up, and continues with the other replicas at that bound. Otherwise it would stop
// taking records from a remote owner, so nothing would be applied or compacted again.
func TestSlowCatchUpDoesNotBlockWrites(t *testing.T) {
	c := newTrio(t)
	c.log = 32 << 10
	for id := range uint64(3) {
		c.object = append(c.object, members.Member{ID: id + 1, Role: members.Voter})
	}
	for _, m := range c.object {
		c.add(m.ID, []uint64{1, 2, 3})
	}
	for id := range uint64(2) {
		c.nodes[id+1].group.BoundTable(128 << 10)
	}
	c.nodes[1].own(true)
	c.nodes[1].file("first", 1000)
	c.mu.Lock()
	c.object = append(c.object, members.Member{ID: 4, Role: members.Learner})
	c.mu.Unlock()
	o := c.add(4, nil) // the owner is on a learner, which cannot become the leader
	o.own(false)
	c.nodes[3].crash()
	slow := make(chan struct{})
	written := make(chan struct{})
	go func() { // these writes block forever if the leader stops taking records
		defer close(written)
		for i := range 40 {
			o.file(fmt.Sprintf("away-%d", i), 4000)
		}
		c.mu.Lock()
		c.slow = slow
		c.mu.Unlock()
		c.nodes[3].start(nil)
		for i := range 120 {
			o.file(fmt.Sprintf("there-%d", i), 4000)
		}
	}()
	select {
	case <-written:
		close(slow)
		c.agree()
	case <-time.After(5 * time.Minute): // normally 4 s; 50 s with the race detector on a busy machine
		close(slow)
		require.FailNow(t, "the group makes no progress", "%+v", o.group.Status().Group)
	}
}

// TestLeaderIgnoresStaleCatchUpRequest checks a replica that is elected after it was told to fetch
// a state transfer. As the leader it has all committed entries, so it must not step down. If the
// other members were leaving, they would transfer leadership back, forever.
func TestLeaderIgnoresStaleCatchUpRequest(t *testing.T) {
	c := newSlowTrio(t, time.Minute, 1, 2, 3) // the slow clock prevents election timeouts
	n := c.nodes[1]
	n.own(true)
	n.file("first", 1000)
	var term uint64
	require.Eventually(t, func() bool {
		s := n.group.Status().Group
		term = s.Term
		if !s.Leads {
			n.group.Lead()
		}
		return s.Leads
	}, time.Minute, 100*time.Millisecond)
	n.group.BeCaughtUp()
	require.Eventually(t, func() bool { return !n.group.Unfilled() }, time.Minute, time.Millisecond)
	s := n.group.Status().Group
	require.True(t, s.Leads)
	require.Equal(t, term, s.Term, "the leader stepped down")
}

// TestUnappliedRecordsAreNotSentAgain blocks the store of a follower, which then drops the records
// that exceed its table. The leader must wait for the follower instead of sending them repeatedly.
func TestUnappliedRecordsAreNotSentAgain(t *testing.T) {
	const files, fileBytes = 60, 100_000
	c := newSlowTrio(t, 100*time.Millisecond, 1, 2, 3)
	owner, follower := c.nodes[1], c.nodes[3]
	owner.own(true)
	c.makeLeader(1)
	c.agree()
	owner.group.BoundTable(2 << 20)
	follower.group.BoundTable(2 << 20)
	blocked := make(chan struct{})
	unblock := sync.OnceFunc(func() { close(blocked) })
	defer unblock()
	follower.fs.(*faultfs.FS).Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Write && op.Base() == "arena" {
			<-blocked
		}
		return nil
	}})
	var bytes, responses atomic.Int64
	c.mu.Lock()
	c.tap = func(f sentFrame) {
		if f.from == 1 && f.to == 3 {
			bytes.Add(int64(len(f.body)))
		} else if f.from == 3 {
			responses.Add(1)
		}
	}
	c.mu.Unlock()
	for i := range files {
		owner.file(fmt.Sprint("file-", i), fileBytes)
	}
	responses.Store(0)
	owner.await("several heartbeats", func() bool { return responses.Load() >= 40 })
	require.Less(t, bytes.Load(), int64(files*fileBytes*3/2))

	unblock()
	c.agree()
}
