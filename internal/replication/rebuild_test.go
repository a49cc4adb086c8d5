package replication_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/replication/wire"
)

// TestRebuildStaysBatchedAfterErrors checks that a failed batch request to each peer does not turn
// the rest of a rebuild into one request per chunk.
func TestRebuildStaysBatchedAfterErrors(t *testing.T) {
	c, requests := newRetainingTrio(t, 64<<20)
	const chunks = 32
	for _, name := range []string{"a", "b", "c", "d"} {
		c.nodes[1].file(name, chunks/4<<20)
	}
	c.agree()
	var failed [5]atomic.Bool
	count := c.intercept
	c.intercept = func(ctx context.Context, peer uint64, request []byte) error {
		if request[0] == wire.BulkContents && failed[peer].CompareAndSwap(false, true) {
			return errors.New("connection reset")
		}
		return count(ctx, peer, request)
	}
	c.lose(3)
	c.replace(3, 4)
	before := requests[wire.BulkContent].Load()
	learner := c.add(4, nil)
	learner.await("the rebuild", learner.group.Filled)
	require.LessOrEqual(t, requests[wire.BulkContent].Load()-before, int64(8), "at most the two failed batches")
}

// TestOnlyChangedBlocksAreRebuilt checks that a follower that needs a state transfer does not fetch
// a whole chunk for one changed block.
func TestOnlyChangedBlocksAreRebuilt(t *testing.T) {
	c, _ := newRetainingTrio(t, -1)
	owner, follower := c.nodes[1], c.nodes[3]
	follower.await("the rebuild", follower.group.Filled)
	follower.stop()
	a, err := owner.fs1.Lookup(meta.Root, "before")
	require.NoError(t, err)
	for range 300 { // more than the log holds
		for chunk := range uint64(2) {
			_, err := owner.fs1.Write(&cachefs.Caller{}, a.Ino, chunk<<20, bytes.Repeat([]byte{1}, 4096), false)
			require.NoError(t, err)
		}
	}
	owner.file("last", 0)
	follower.start(nil)
	follower.await("the rebuild", func() bool { return follower.group.Status().Replaced && follower.group.Filled() })
	require.EqualValues(t, 2*4096, follower.group.FillStatus().FilledBytes)
	c.agree()
}

// startSlowRebuild adds a learner whose rate limit allows one of the small files per second.
func startSlowRebuild(t *testing.T) (learner *node) {
	c, _ := newRetainingTrio(t, 64<<20)
	c.nodes[1].files("small", slowRebuildFiles, slowRebuildRate)
	c.agree()
	c.lose(3)
	c.replace(3, 4)
	c.fillRate = slowRebuildRate
	learner = c.add(4, nil)
	learner.await("the first content", func() bool { return learner.group.FillStatus().FilledBytes > 0 })
	return learner
}

const (
	slowRebuildFiles = 20
	slowRebuildRate  = 256 << 10
)

func TestRebuildSkipsContentThatWasRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		learner := startSlowRebuild(t)
		learner.own(false)
		learner.check("before", 2<<20)
		for i := range slowRebuildFiles {
			learner.check(fmt.Sprint("small-", i), slowRebuildRate)
		}
		start := time.Now()
		learner.await("the rebuild", learner.group.Filled)
		require.Less(t, time.Since(start), slowRebuildFiles/2*time.Second) // in simulated time
	})
}

func TestRebuildKeepsItsProgressAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		learner := startSlowRebuild(t)
		time.Sleep(15 * time.Second)
		require.False(t, learner.group.Filled())
		learner.crash()
		learner.start(nil)
		require.Greater(t, learner.group.FillStatus().ResidentBytes, int64(2<<20))
	})
}
