package replication_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestAwaitCommitted checks that a follower which has missed synced writes does not consider itself
// current, even if it can reach a quorum.
func TestAwaitCommitted(t *testing.T) {
	c := newTrio(t, 1, 2, 3)
	owner, follower := c.nodes[1], c.nodes[3].group
	owner.own(true)
	c.agree()
	cut := func(from uint64, blocked bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.cut[[2]uint64{from, 3}], c.cut[[2]uint64{3, from}] = blocked, blocked
	}
	cut(1, true)
	cut(2, true)
	owner.file("missed", 10_000)
	committed := owner.group.Status().Committed
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if follower.AwaitCommitted(ctx) == nil {
			require.GreaterOrEqual(t, follower.Status().Committed, committed)
		}
		cancel()
		cut(2, false)
	}
	cut(1, false)
	c.nodes[2].stop()
	require.NoError(t, follower.AwaitCommitted(t.Context()))
	require.GreaterOrEqual(t, follower.Status().Committed, committed)
}
