package keeper

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume"
)

// oneClass is a node plugin that resolves every reference to the same bucket.
type oneClass struct {
	bucketSource
	config podsocket.Bucket
	err    error
}

func (p *oneClass) Bucket(context.Context, string) (podsocket.Bucket, error) { return p.config, p.err }

func TestAKeeperConfirmsAPauseOnlyWithoutWrites(t *testing.T) {
	first, second := httptest.NewServer(faulty.New()), httptest.NewServer(faulty.New())
	defer first.Close()
	defer second.Close()
	plugin := &oneClass{config: podsocket.Bucket{URL: first.URL + "/volumes",
		Variables: map[string]string{"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}}}
	b, tenant := &buckets{plugin: plugin, lookups: rate.NewLimiter(rate.Inf, 0)}, identity.Identity{Tenant: "shop"}
	cold := string(volume.ColdBucket(v1alpha1.ColdStatus{Class: "backed", Bucket: plugin.config.URL}))
	paused := func() bool {
		paused, err := b.refresh(t.Context(), "backed")
		require.NoError(t, err)
		return paused
	}
	previous, err := b.open(t.Context(), cold)
	require.NoError(t, err)
	done, err := b.beginWrite(tenant, cold, previous)
	require.NoError(t, err)
	require.False(t, paused())

	plugin.config.Paused = true
	require.False(t, paused(), "a write is in progress")
	done()
	require.True(t, paused())
	plugin.config.Paused, plugin.config.URL, plugin.err = false, second.URL+"/volumes", errors.New("unavailable")
	end, err := b.open(t.Context(), cold)
	require.NoError(t, err, "reads continue")
	_, err = b.beginWrite(tenant, cold, end)
	require.ErrorIs(t, err, bucket.ErrUnavailable, "only a fresh class ends the pause")

	plugin.err = nil
	end, err = b.open(t.Context(), cold)
	require.NoError(t, err)
	_, err = b.beginWrite(tenant, cold, previous)
	require.ErrorIs(t, err, bucket.ErrUnavailable, "a request that began before the switch")
	_, err = b.beginWrite(tenant, cold, end)
	require.NoError(t, err)
	_, err = b.beginWrite(tenant, string(volume.DirectBucket("backed", v1alpha1.BucketSpec{})), end)
	require.ErrorIs(t, err, bucket.ErrDenied)
}
