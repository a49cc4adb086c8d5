package replication_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/members"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// newRetainingTrio returns a group, owned by node 1, with 1 MiB of log in memory and retain bytes
// on disk. Its clock is slow, so that a busy machine causes no elections. requests counts the bulk
// requests by kind.
func newRetainingTrio(t *testing.T, retain int64) (c *trio, requests *[256]atomic.Int64) {
	c, requests = newSlowTrio(t, 100*time.Millisecond), new([256]atomic.Int64)
	c.log, c.retain, c.verbose = 256<<10, retain, true
	c.intercept = func(_ context.Context, _ uint64, request []byte) error {
		requests[request[0]].Add(1)
		return nil
	}
	for id := range uint64(3) {
		c.object = append(c.object, members.Member{ID: id + 1, Role: members.Voter})
	}
	for _, m := range c.object {
		c.add(m.ID, []uint64{1, 2, 3})
	}
	c.nodes[1].own(true)
	c.nodes[1].file("before", 2<<20)
	c.makeLeader(1)
	c.agree()
	// On a busy machine, a follower may already have fallen behind once.
	c.nodes[1].await("the retained log is empty", func() bool { return c.nodes[1].group.RetainedBytes() == 0 })
	for _, n := range c.nodes {
		n.logs.reset()
	}
	return c, requests
}

func (n *node) files(prefix string, count, size int) {
	for i := range count {
		n.unsynced(fmt.Sprintf("%s-%d", prefix, i), size)
	}
	n.file(prefix, 0)
}

// TestCatchUpFromTheRetainedLog: a follower that missed more than the log in memory holds gets
// only those records, also after a power cut, and the leader then frees the disk space.
func TestCatchUpFromTheRetainedLog(t *testing.T) {
	c, requests := newRetainingTrio(t, 64<<20)
	owner, follower := c.nodes[1], c.nodes[3]
	follower.crash()
	owner.files("missed", 40, 200_000)
	owner.await("the log is on disk", func() bool { return owner.group.RetainedBytes() > 6<<20 })

	follower.start(nil)
	owner.files("during", 10, 200_000)
	c.agree()
	require.Zero(t, requests[wire.BulkState].Load())
	require.Zero(t, requests[wire.BulkContents].Load()+requests[wire.BulkContent].Load())
	owner.await("the retained log is freed", func() bool { return owner.group.RetainedBytes() == 0 })

	c.lose(1)
	follower.own(false)
	follower.check("missed-0", 200_000)
	follower.check("during-9", 200_000)
}

// TestRetainedLogIsDropped checks that the retained log is dropped when it exceeds its limit, or
// when the volume needs the disk space. The follower then receives a state transfer.
func TestRetainedLogIsDropped(t *testing.T) {
	for name, test := range map[string]struct {
		retain  int64
		shorten func(*node)
	}{
		"limit": {2 << 20, func(*node) {}},
		"short disk": {64 << 20, func(n *node) {
			time.Sleep(time.Second) // lets the store finish its writes, which must not find the disk full
			require.Greater(n.trio.t, n.group.RetainedBytes(), int64(6<<20))
			n.limitDisk(1 << 20)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := newRetainingTrio(t, test.retain)
				owner, follower := c.nodes[1], c.nodes[3]
				follower.crash()
				owner.files("missed", 40, 200_000)
				test.shorten(owner)
				owner.file("last", 3<<20)
				owner.await("the retained log is dropped", func() bool {
					return owner.logs.has(logDropped) && owner.group.RetainedBytes() == 0
				})

				follower.start(nil)
				requireStateTransfer(t, c, follower)
			})
		})
	}
}

// TestReservationAfterSpaceIsFreed checks that a write does not fail between the moment at which a
// full disk has space again and the stalled store's next retry.
func TestReservationAfterSpaceIsFreed(t *testing.T) {
	c, _ := newRetainingTrio(t, 64<<20)
	owner := c.nodes[1]
	fs := owner.fs.(*faultfs.FS)
	fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error {
		if op.Kind == faultfs.Write && op.Base() == "arena" {
			return syscall.ENOSPC
		}
		return nil
	}})
	defer fs.Watch(nil)
	owner.unsynced("stalled", 20_000)
	owner.await("the store stalls", owner.group.Store().Stalled)
	require.ErrorIs(t, owner.group.Room(1), syscall.ENOSPC)

	fs.Watch(nil)
	require.NoError(t, owner.group.Room(1))
}

// TestOneStateTransferUnderLoad checks that one state transfer is enough, even if far more data is
// written during the transfer than the in-memory log holds.
func TestOneStateTransferUnderLoad(t *testing.T) {
	c, requests := newRetainingTrio(t, 64<<20)
	owner := c.nodes[1]
	// Node 3 keeps running during the transfer. Otherwise the leader would retain the log for it.
	began := make(chan struct{})
	c.holdState, c.stateBegan = make(chan struct{}), sync.OnceFunc(func() { close(began) })
	c.replace(3, 4)
	learner := c.add(4, nil)
	<-began // the leader has taken its snapshot
	owner.files("during", 40, 200_000)
	close(c.holdState)
	learner.await("the rebuild", learner.group.Filled)
	c.lose(3)
	c.agree()
	require.EqualValues(t, 1, requests[wire.BulkState].Load())
}

// TestRebuildIsBatched: the requests of a rebuild do not grow with the number of small files, and
// go to both peers.
func TestRebuildIsBatched(t *testing.T) {
	longtest.Skip(t)
	c, requests := newRetainingTrio(t, 64<<20)
	const files = 1000
	c.nodes[1].files("small", files, 8<<10)
	c.agree()
	var asked [5]atomic.Int64
	count := c.intercept
	c.intercept = func(ctx context.Context, peer uint64, request []byte) error {
		if request[0] == wire.BulkContents {
			asked[peer].Add(1)
		}
		return count(ctx, peer, request)
	}
	c.lose(3)
	c.replace(3, 4)
	learner := c.add(4, nil)
	learner.await("the rebuild", learner.group.Filled)
	require.Less(t, requests[wire.BulkContents].Load()+requests[wire.BulkContent].Load(), int64(files/50))
	require.Positive(t, asked[1].Load())
	require.Positive(t, asked[2].Load())
}

// TestASlowFollowerIsNotFlooded: the leader sends a follower that does not acknowledge at most one
// window of records, however long its backlog is.
func TestASlowFollowerIsNotFlooded(t *testing.T) {
	c := newSlowTrio(t, 200*time.Millisecond, 1, 2, 3)
	owner := c.nodes[1]
	owner.own(true)
	c.makeLeader(1)
	c.agree()
	c.mu.Lock()
	c.cut[[2]uint64{3, 1}] = true
	c.mu.Unlock()
	received := c.countBytesTo(3)
	owner.file("large", 24<<20)
	require.Less(t, received.Load(), int64(17<<20))

	c.mu.Lock()
	clear(c.cut)
	c.mu.Unlock()
	c.agree()
}

// TestKeptContentIsNotReadFirst checks that after a state transfer, a replica is in sync before it
// has verified the content that it kept. A scrub verifies that content afterward.
func TestKeptContentIsNotReadFirst(t *testing.T) {
	const kept = 16 << 20 // scrubbing this much takes one second of simulated time
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRetainingTrio(t, -1)
		owner, follower := c.nodes[1], c.nodes[3]
		for i := range kept >> 18 { // write in steps that fit into the small log
			owner.file(fmt.Sprint("kept-", i), 1<<18)
			c.agree()
		}
		follower.stop()
		owner.files("missed", 10, 200_000)
		follower.start(nil)
		follower.await("the rebuild", func() bool { return follower.group.Status().Replaced && follower.group.Filled() })
		require.Less(t, follower.group.FillStatus().ScrubbedBytes, int64(kept/4))
		follower.await("the scrub", func() bool { return follower.group.FillStatus().ScrubbedBytes >= kept })
	})
}

// TestScrubPausesWhileCatchingUp checks that a scrub reads nothing while the replica replays the
// retained log, and then continues at its normal rate.
func TestScrubPausesWhileCatchingUp(t *testing.T) {
	const rate = 200_000 // one of the files per second
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRetainingTrio(t, 64<<20)
		owner, follower := c.nodes[1], c.nodes[3]
		for i := range 20 {
			owner.file(fmt.Sprint("kept-", i), rate)
			c.agree()
		}
		follower.stop()
		owner.files("missed", 20, 200_000)
		began := make(chan struct{})
		c.holdLog, c.holdState, c.stateBegan = true, make(chan struct{}), sync.OnceFunc(func() { close(began) })
		follower.start(nil)
		<-began

		var scrub errgroup.Group
		scrub.Go(func() error { _, err := follower.group.Scrub(t.Context(), rate); return err })
		scrubbed := func() int64 { return follower.group.FillStatus().ScrubbedBytes }
		time.Sleep(20 * time.Second)
		paused := scrubbed()
		close(c.holdState)
		time.Sleep(3 * time.Second)
		resumed := scrubbed()
		require.NoError(t, scrub.Wait())
		require.LessOrEqual(t, paused, int64(1<<20), "more than the first chunk was read")
		require.Greater(t, resumed, paused)
		require.LessOrEqual(t, resumed, int64(2<<20), "the scrub made up for the pause")
	})
}

// TestAStateTransferRetainsNothingForADeadMember checks that the log which is held for the
// recipient of a state transfer is freed once that recipient is in sync, although another member is
// down.
func TestAStateTransferRetainsNothingForADeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newRetainingTrio(t, 4<<20)
		owner := c.nodes[1]
		c.nodes[3].crash()
		owner.files("missed", 40, 200_000)
		time.Sleep(time.Minute)
		require.Zero(t, owner.group.RetainedBytes())

		c.replace(3, 4)
		learner := c.add(4, nil)
		learner.await("the rebuild", learner.group.Filled)
		owner.files("later", 10, 200_000)
		time.Sleep(5 * time.Second)
		require.Zero(t, owner.group.RetainedBytes())
	})
}

// TestRetainedLogSurvivesAReelection checks that a leader that loses its quorum for a while, and is
// then elected again, still has the log for a follower that is down.
func TestRetainedLogSurvivesAReelection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, requests := newRetainingTrio(t, 64<<20)
		owner, other, follower := c.nodes[1], c.nodes[2], c.nodes[3]
		follower.crash()
		owner.files("missed", 20, 200_000)
		other.stop()
		owner.unsynced("pending", 1000) // only the owner has the longest log, and can be elected
		owner.await("stepping down", func() bool { return owner.group.Status().Group.Leader == 0 })
		time.Sleep(5 * time.Second)

		other.start(nil)
		owner.await("the election", func() bool { return owner.group.Status().Group.Leader == 1 })
		owner.files("later", 10, 200_000)
		time.Sleep(2 * time.Minute)
		follower.start(nil)
		c.agree()
		require.Zero(t, requests[wire.BulkState].Load())
		owner.await("the retained log is freed", func() bool { return owner.group.RetainedBytes() == 0 })
	})
}
