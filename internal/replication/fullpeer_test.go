package replication_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/consensus"
	"github.com/remora-storage/remora/internal/replication/members"
)

// limitDisk limits the node's disk so that free bytes are available to volumes, in addition to the
// reserve.
func (n *node) limitDisk(free int64) {
	fs := n.fs.(*faultfs.FS)
	_, reserve, _ := n.disk.Room()
	fs.Limit(fs.Used() + reserve + free)
}

// fillDisk simulates another process filling the disk into the reserve, and waits until the replica
// notices.
func (n *node) fillDisk() {
	n.limitDisk(-1 << 20)
	n.await("the replica notices its full disk", func() bool { return n.group.Status().Space.Low })
}

func (n *node) freeDisk() { n.fs.(*faultfs.FS).Limit(0) }

func (n *node) await(what string, done func() bool) {
	n.trio.t.Helper()
	require.Eventually(n.trio.t, done, 2*time.Minute, 5*time.Millisecond, what)
}

// overwrite writes one block to an existing file, so that only a lack of free space can make it
// fail.
func (n *node) overwrite(name string) error {
	a, err := n.fs1.Lookup(meta.Root, name)
	if err == nil {
		_, err = n.fs1.Write(&cachefs.Caller{}, a.Ino, 0, make([]byte, 4096), false)
	}
	return err
}

func (n *node) unlink(name string) {
	t, caller := n.trio.t, &cachefs.Caller{}
	a, err := n.fs1.Lookup(meta.Root, name)
	require.NoError(t, err)
	files := n.fs1.Statfs().Files
	require.NoError(t, n.fs1.Unlink(caller, meta.Root, name))
	n.fs1.Forget(a.Ino, math.MaxUint32) // drops all references, which frees the content
	n.await("the file is removed", func() bool { return n.fs1.Statfs().Files < files })
	require.NoError(t, n.fs1.Sync(t.Context(), caller))
}

// countBytesTo counts the bytes of frames that a node receives from now on.
func (c *trio) countBytesTo(id uint64) *atomic.Int64 {
	var bytes atomic.Int64
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tap = func(l sentFrame) {
		if l.to == id {
			bytes.Add(int64(len(l.body)))
		}
	}
	return &bytes
}

func (c *trio) makeLeader(id uint64) {
	c.nodes[id].await("leadership moves", func() bool {
		for _, n := range c.nodes {
			if n.id != id && n.group.Status().Group.Leads {
				n.group.HandOver(id)
			}
		}
		return c.nodes[id].group.Status().Group.Leads
	})
}

// newSmallLogTrio returns a group in which a follower that lags by 1 MiB falls out of the leader's
// log. Its clock is slow, so that a busy machine causes no elections.
func newSmallLogTrio(t *testing.T) *trio {
	c := newSlowTrio(t, 100*time.Millisecond)
	c.log = 256 << 10
	for id := range uint64(3) {
		c.object = append(c.object, members.Member{ID: id + 1, Role: members.Voter})
	}
	for _, m := range c.object {
		c.add(m.ID, []uint64{1, 2, 3})
	}
	return c
}

// TestWritesContinueWithoutAFullReplica checks that a full disk on a follower, or on a leader that
// is not the owner, causes no ENOSPC. The replica keeps its state and its reserve, receives almost
// no data, and catches up when it has space again.
func TestWritesContinueWithoutAFullReplica(t *testing.T) {
	longtest.Skip(t)
	for _, leader := range []uint64{1, 3} {
		t.Run(fmt.Sprintf("replica %d leads", leader), func(t *testing.T) {
			c := newSmallLogTrio(t)
			owner, full := c.nodes[1], c.nodes[3]
			owner.own(true)
			owner.file("before", 300_000)
			c.agree()
			c.makeLeader(leader)
			full.fillDisk()
			full.await("the group excludes the replica", func() bool { return full.group.Status().Space.Excluded })
			// The leader keeps sending until it receives the replica's next free space report.
			full.await("the leader learns of the full disk", func() bool {
				const excluded = "writes continue without that replica"
				return owner.logs.has(excluded) || c.nodes[2].logs.has(excluded)
			})
			applied, received := full.group.Status().Applied, c.countBytesTo(3)

			owner.file("large", 8<<20)
			st := owner.fs1.Statfs()
			require.Equal(t, st.Size-st.Used, st.Avail, "only the volume's size may limit the available space")
			require.Less(t, received.Load(), int64(2<<20), "the leader sent records that the replica cannot store")
			require.Less(t, full.group.Status().Applied, applied+4, "only entries of elections are applied")
			require.False(t, full.group.Status().Replaced, "the state was dropped although the new one does not fit")

			full.freeDisk()
			full.await("the replica is rebuilt", func() bool { return full.group.Status().Replaced && full.group.Filled() })
			c.agree()
			full.await("the replica is no longer excluded", func() bool { return !full.group.Status().Space.Excluded })
			c.lose(1)
			full.own(false)
			full.check("large", 8<<20)
		})
	}
}

// TestNoSpaceWithoutAQuorum: with two full disks of three, writes fail with ENOSPC whichever
// replica leads, deletes work, and writes resume when one of the disks has space.
func TestNoSpaceWithoutAQuorum(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	owner := c.nodes[1]
	owner.own(true)
	owner.file("first", 300_000)
	for _, leader := range []uint64{1, 2} {
		owner.file("doomed", 1000)
		c.agree()
		c.nodes[2].fillDisk()
		c.nodes[3].fillDisk()
		c.makeLeader(leader)
		owner.await("the owner learns of the full disks", func() bool { return owner.fs1.Statfs().Avail == 0 })
		require.ErrorIs(t, owner.overwrite("first"), syscall.ENOSPC)
		require.True(t, owner.logs.has("node=node-2") || owner.logs.has("node=node-3"), "the log names a full node")
		owner.unlink("doomed")

		c.nodes[3].freeDisk()
		owner.await("writes resume", func() bool { return owner.overwrite("first") == nil })
		c.nodes[2].freeDisk()
		require.NoError(t, owner.fs1.Sync(t.Context(), &cachefs.Caller{}))
	}
	c.agree()
}

// TestDeletesBringBackAFullReplica lets the volume itself fill the smallest disk. After a delete,
// the replica on that disk recovers automatically, although the records that it missed do not fit.
func TestDeletesBringBackAFullReplica(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	owner, small := c.nodes[1], c.nodes[3]
	owner.own(true)
	owner.file("kept", 300_000)
	c.agree()
	small.limitDisk(members.LowSpace + 16<<20)
	owner.file("large", 32<<20)
	small.await("the group excludes the replica", func() bool { return small.group.Status().Space.Excluded })

	owner.unlink("large")
	owner.file("after", 1000)
	small.await("the replica is rebuilt", func() bool { return small.group.Status().Replaced && small.group.Filled() })
	c.agree()
	require.False(t, small.logs.has("changes wait for space"), "the replica exhausted its reserve")
}

// TestDeletesShrinkAReplicaOverItsShare checks that a follower that missed records because of its
// tenant's disk share frees deleted content. Otherwise the tenant could never get below its share.
func TestDeletesShrinkAReplicaOverItsShare(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	owner, limited := c.nodes[1], c.nodes[3]
	owner.own(true)
	owner.file("large", 24<<20)
	c.agree()
	limited.limitDisk(1 << 30)
	limited.disk.SetOverShare(true)
	limited.await("the group excludes the replica", func() bool { return limited.group.Status().Space.Excluded })
	owner.file("missed", 1<<20)

	fs := limited.fs.(*faultfs.FS)
	before := fs.Used()
	owner.unlink("large")
	limited.await("the replica frees the file", func() bool { return fs.Used() < before-20<<20 })
	limited.disk.SetOverShare(false)
	limited.await("the replica is rebuilt", func() bool { return limited.group.Status().Replaced && limited.group.Filled() })
	c.agree()
}

// TestFullReplicaRejoinsQuorumAfterLoss checks that a follower with a full disk rejoins the quorum
// when the other follower is lost. The volume then reports ENOSPC and allows deletes, instead of
// blocking.
func TestFullReplicaRejoinsQuorumAfterLoss(t *testing.T) {
	longtest.Skip(t)
	c := newTrio(t, 1, 2, 3)
	owner, full := c.nodes[1], c.nodes[3]
	owner.own(true)
	owner.file("first", 300_000)
	c.agree()
	full.fillDisk()
	owner.file("missed", 4<<20)
	c.lose(2)
	owner.unlink("missed")
	require.ErrorIs(t, owner.overwrite("first"), syscall.ENOSPC)
	c.agree()
}

// TestFullReplicaIsEvictedAtWitnessLimit checks that the witness does not retain records without
// limit for a replica that responds but stores nothing because its disk is full.
func TestFullReplicaIsEvictedAtWitnessLimit(t *testing.T) {
	c := newTrio(t)
	c.keep = 1 << 20
	for id := range uint64(3) {
		c.object = append(c.object, members.Member{ID: id + 1, Role: members.Voter, Witness: id == 2})
	}
	for _, m := range c.object {
		c.add(m.ID, []uint64{1, 2, 3})
	}
	owner := c.nodes[1]
	owner.own(true)
	owner.file("first", 1000)
	c.nodes[2].fillDisk()
	owner.file("large", 4<<20)
	owner.awaitGroup("the full replica is removed", func(s *consensus.Status) bool { return len(s.Voters) == 1 })
}

// TestReadsAvoidAHungPeer: a replica that is being rebuilt reads from another peer when the first
// one accepts requests and never responds.
func TestReadsAvoidAHungPeer(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	c.nodes[1].own(true)
	c.nodes[1].file("data", 3<<20)
	c.agree()
	c.lose(1)
	c.replace(1, 4)
	var hung atomic.Uint64
	c.intercept = func(ctx context.Context, peer uint64, request []byte) error {
		if asksForContent(request) && (hung.CompareAndSwap(0, peer) || hung.Load() == peer) {
			<-ctx.Done()
			return io.ErrUnexpectedEOF
		}
		return nil
	}
	owner := c.add(4, nil)
	owner.own(false)
	owner.check("data", 3<<20)
	require.NotZero(t, hung.Load())
}
