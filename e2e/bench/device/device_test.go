package device

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLatenciesOverlapAndTransfersTakeTurns(t *testing.T) {
	q, start := queue[int]{speed: Speed{4 * time.Millisecond, 50 << 20}}, time.Now()
	for i := range 3 {
		q.add(i, 1<<20, start)
	}
	require.Empty(t, q.takeDue(start.Add(23*time.Millisecond)))
	require.Len(t, q.takeDue(start.Add(24*time.Millisecond)), 1)
	require.Len(t, q.takeDue(start.Add(64*time.Millisecond)), 2)

	q.add(3, 1<<20, start.Add(time.Second))
	require.Empty(t, q.takeDue(start.Add(time.Second+23*time.Millisecond)), "an idle device saves no bandwidth")
}
