package replication_test

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/consensus"
)

const (
	logDropped  = "dropped the log retained for a follower"
	logFallback = "falling back to a state transfer"
)

// requireStateTransfer checks that the follower logs its fallback once, and then has the files
// that it missed.
func requireStateTransfer(t *testing.T, c *trio, follower *node) {
	follower.await("the rebuild", func() bool { return follower.group.Status().Replaced && follower.group.Filled() })
	c.agree()
	require.Equal(t, 1, follower.logs.count(logFallback))
	follower.own(false)
	follower.check("before", 2<<20)
	follower.check("missed-0", 200_000)
	follower.check("missed-19", 200_000)
}

// TestCorruptRetainedLog checks that corrupt entries are not sent to the follower.
func TestCorruptRetainedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRetainingTrio(t, 64<<20)
		owner, follower := c.nodes[1], c.nodes[3]
		fs := owner.fs.(*faultfs.FS)
		fs.Watch(&faultfs.Hooks{
			Before: func(op *faultfs.Op) error {
				if op.Kind == faultfs.Remove && op.Base() == "retained.tmp" {
					return faultfs.ErrPretend // Flip needs the name
				}
				return nil
			},
			After: func(op *faultfs.Op) {
				if op.Kind == faultfs.Write && op.Base() == "retained.tmp" {
					if err := fs.Flip(op.Path, op.Off+int64(op.Len/2), 0); err != nil {
						t.Error(err)
					}
				}
			},
		})
		follower.crash()
		owner.files("missed", 20, 200_000)
		owner.await("the log is on disk", func() bool { return owner.group.RetainedBytes() > 2<<20 })
		fs.Watch(nil)

		follower.start(nil)
		requireStateTransfer(t, c, follower)
		require.Equal(t, 1, owner.logs.count(logDropped))
		require.True(t, owner.logs.has("checksum mismatch"))
	})
}

// TestLeaderChangeDuringCatchUp isolates the leader while it sends its retained log. The new leader
// has retained nothing.
func TestLeaderChangeDuringCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRetainingTrio(t, 64<<20)
		owner, other, follower := c.nodes[1], c.nodes[2], c.nodes[3]
		follower.crash()
		owner.files("missed", 20, 200_000)
		c.agree()
		began := make(chan struct{})
		c.holdLog, c.holdState, c.stateBegan = true, make(chan struct{}), sync.OnceFunc(func() { close(began) })
		follower.start(nil)
		<-began

		c.mu.Lock()
		for _, id := range []uint64{2, 3} {
			c.cut[[2]uint64{1, id}], c.cut[[2]uint64{id, 1}] = true, true
		}
		c.mu.Unlock()
		other.await("a new leader", func() bool { return other.group.Status().Group.Leads })
		owner.await("the retained log is freed", func() bool { return owner.group.RetainedBytes() == 0 })
		close(c.holdState)
		c.lose(1)
		requireStateTransfer(t, c, follower)
	})
}

// TestFollowerReturnsWithAnOlderDisk restores a follower's disk from an old copy. The follower has
// lost entries that it acknowledged, so it must stop instead of voting.
func TestFollowerReturnsWithAnOlderDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRetainingTrio(t, 64<<20)
		owner, follower := c.nodes[1], c.nodes[3]
		older := follower.fs.(*faultfs.FS).Image(rand.New(rand.NewPCG(1, 1)), faultfs.Killed, nil)
		owner.file("acknowledged", 200_000)
		c.agree()
		owner.await("the follower's acknowledgment", func() bool {
			s := owner.group.Status().Group
			return s.Peers[3].Match == s.Last
		})
		follower.crash()
		owner.files("missed", 20, 200_000)

		follower.fs = older
		follower.start(nil)
		follower.await("the replica stops", func() bool { return follower.group.Status().Err != nil })
		require.ErrorIs(t, follower.group.Status().Err, consensus.ErrLost)
		require.Equal(t, 1, follower.logs.count(consensus.ErrLost.Error()))

		c.lose(3)
		c.replace(3, 4)
		learner := c.add(4, nil)
		learner.await("the rebuild", learner.group.Filled)
		learner.own(false)
		learner.check("acknowledged", 200_000)
		learner.check("missed-19", 200_000)
	})
}
