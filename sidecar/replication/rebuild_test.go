package replication_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/replication/wire"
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
