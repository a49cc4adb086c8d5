package admin

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cmd/internal/admin/admintest"
	"github.com/remora-storage/remora/cmd/internal/warm"
)

func TestStatusShowsTiering(t *testing.T) {
	var out strings.Builder
	c := tieredCluster(t, &out, nil)
	require.NoError(t, c.Status(t.Context(), nil, false))
	require.Contains(t, out.String(), "shop/data-db: 1.0 KiB local, 2.0 KiB cold; hit rate 50% of 8 reads in the last 5 minutes")
	require.Contains(t, out.String(), "shop/data-denied: cannot read local and cold bytes from pod denied")
	require.NotContains(t, out.String(), "data-gone:")
	require.NoError(t, c.Status(t.Context(), []string{"data-db"}, true))
	require.Contains(t, out.String(), `"coldBytes": 2048`)
}

func TestWarmReachesThePod(t *testing.T) {
	var out strings.Builder
	c := tieredCluster(t, &out, nil)
	require.NoError(t, c.Warm(t.Context(), "claim", ""))
	require.Equal(t, "data-db: 1.0 KiB on disk; nothing was cold\n", out.String())
	require.ErrorContains(t, c.Warm(t.Context(), "data-gone", ""), "no running pod uses volume data-gone")
	require.ErrorContains(t, c.Warm(t.Context(), "data-old", ""), "pod old: the pod's sidecar is older")
}

func TestVerifyColdNamesTheLostFiles(t *testing.T) {
	var out strings.Builder
	c := tieredCluster(t, &out, nil)
	require.ErrorContains(t, c.VerifyCold(t.Context(), "claim"), "pack 1-0 is missing")
	require.Equal(t, `claim: content of "/reports/1" is missing from the bucket`+"\n", out.String())
	require.ErrorContains(t, c.VerifyCold(t.Context(), "data-gone"), "no running pod uses volume data-gone")
	require.ErrorContains(t, c.VerifyCold(t.Context(), "data-old"), "pod old: the pod's sidecar is older")
}

// cancelOnWrite is an io.Writer that cancels a context.
type cancelOnWrite context.CancelFunc

func (cancel cancelOnWrite) Write(p []byte) (int, error) {
	cancel()
	return len(p), nil
}

func TestStoppingWarmClosesThePortForward(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	disconnected := make(chan bool, 1)
	c := tieredCluster(t, cancelOnWrite(cancel), disconnected)
	require.ErrorIs(t, c.Warm(ctx, "data-db", "endless"), warm.ErrStopped)
	<-disconnected
}

func tieredCluster(t *testing.T, out io.Writer, disconnected chan<- bool) *Cluster {
	cfg, objects := admintest.Cluster(t, disconnected)
	c, err := Connect(cfg, "shop", out)
	require.NoError(t, err)
	c.Objects = objects
	return c
}
