package keeper

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
)

// The keeper's own process relays bucket requests, so its memory matters as much as that of its tenants.
func TestMetricsDescribeTheProcess(t *testing.T) {
	n, err := testutil.GatherAndCount(Metrics(), "go_goroutines", "process_open_fds", "process_resident_memory_bytes")
	require.NoError(t, err)
	require.Equal(t, 3, n)
}
