package apply

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/replication/recordlog"
)

func TestARequestedCheckpointDoesNotWaitForLaterEntries(t *testing.T) {
	a := New(Config{Delay: time.Hour})
	enqueue := func(index record.Index) { a.Enqueue([]recordlog.Item{{Index: index}}) }
	enqueue(1)
	enqueue(2)
	require.False(t, a.requestIsOverdue(1), "nothing is requested")

	a.RequestCheckpoint()
	enqueue(3)
	a.RequestCheckpoint() // does not postpone the first request
	require.False(t, a.requestIsOverdue(1))
	require.True(t, a.requestIsOverdue(2))
}
