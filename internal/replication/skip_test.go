package replication_test

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/catchup"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// electAndStop makes node 2 the leader, and then stops nodes 1 and 2. It returns the last index
// before the election.
func (c *trio) electAndStop() record.Index {
	owner, other := c.nodes[1], c.nodes[2]
	before := other.group.Status().Committed
	owner.group.HandOver(2)
	for _, n := range []*node{owner, other} {
		n.await("the election's entry", func() bool { s := n.group.Status(); return s.Group.Leader == 2 && s.Applied > before })
	}
	c.agree()
	owner.stop()
	other.stop()
	return before
}

// TestMissedElectionKeepsTheStore restarts all replicas cleanly, after one of them has missed an
// election. No log has that election's entries any more, but the replica has all records, so it
// must keep its store and its frozen states. One missed record must still replace the store.
func TestMissedElectionKeepsTheStore(t *testing.T) {
	for name, missesRecord := range map[string]bool{"election": false, "election and record": true} {
		t.Run(name, func(t *testing.T) {
			c, _ := newRetainingTrio(t, 64<<20)
			owner, late := c.nodes[1], c.nodes[3]
			_, err := late.group.Freeze(t.Context(), func() (store.Label, error) {
				return store.Label{Name: "waiting", Time: time.Now()}, nil
			})
			require.NoError(t, err)
			late.stop()
			if missesRecord {
				owner.file("missed", 5000)
			}
			before := c.electAndStop()
			for _, n := range c.nodes {
				n.start(nil)
			}
			late.await("catching up", func() bool { return late.group.Status().Applied > before && late.group.Filled() })
			require.Equal(t, missesRecord, late.group.Status().Replaced)
			if missesRecord {
				return
			}
			late.crash()
			late.start(nil)
			require.False(t, late.group.Status().Replaced)
			require.Len(t, late.group.Store().Freezer.Frozen(), 1)
			late.own(false)
			late.check("before", 2<<20)
			late.file("after", 200_000)
			c.agree()
		})
	}
}

// TestCrashWhileSkippingAnElection cuts the power after each sync of a replica that adopts the
// leader's position without a new store. The replica must recover with all of its content.
func TestCrashWhileSkippingAnElection(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		c, requests := newRetainingTrio(t, 64<<20)
		late := c.nodes[3]
		late.stop()
		before := c.electAndStop()
		caughtUp := func() bool { return late.group.Status().Applied > before && late.group.Filled() }

		late.start(nil)
		fs, random := late.fs.(*faultfs.FS), rand.New(rand.NewPCG(1, 1))
		var mu sync.Mutex
		var images []*faultfs.FS
		fs.Watch(&faultfs.Hooks{After: func(op *faultfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
				images = append(images, fs.Image(random, faultfs.LoseAll, nil))
			}
		}})
		c.nodes[1].start(nil)
		c.nodes[2].start(nil)
		late.await("catching up", caughtUp)
		fs.Watch(nil)
		synctest.Wait()
		require.True(t, late.logs.has("the state transfer keeps its metadata"))

		replaced := 0
		for _, image := range images {
			for _, n := range c.nodes { // the leader must forget what the replica acknowledged later
				n.stop()
			}
			late.fs = image
			for _, n := range c.nodes {
				n.start(nil)
			}
			late.await("recovery", caughtUp)
			c.agree()
			scrubbed, err := late.group.Scrub(t.Context(), 0)
			require.NoError(t, err)
			require.Equal(t, catchup.Scrubbed{Bytes: 2 << 20}, scrubbed)
			if late.group.Status().Replaced {
				replaced++
			}
		}
		require.Positive(t, replaced, "none of the %d crashes interrupted the skip", len(images))
		require.Zero(t, requests[wire.BulkContents].Load()+requests[wire.BulkContent].Load())
	})
}
