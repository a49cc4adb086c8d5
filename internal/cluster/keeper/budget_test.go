package keeper

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/bucket"
)

// listedSizes is a bucket that has one object under each tenant's prefix.
type listedSizes struct {
	bucket.Endpoint
	sizes    map[string]int64
	listings int
}

func (l *listedSizes) List(_ context.Context, prefix, _ string) ([]bucket.Object, string, error) {
	l.listings++
	return []bucket.Object{{Key: prefix + "/pack", Size: l.sizes[prefix]}}, "", nil
}

func TestBucketBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lookupErr error
		end := &listedSizes{sizes: map[string]int64{"tenant/shop": 70, "tenant/bank": 1000}}
		b := bucketBudgets{budgetOf: func(_ context.Context, tenant string) (int64, error) {
			return map[string]int64{"shop": 100}[tenant], lookupErr
		}}
		put := func(tenant string, size int64, replaces bool) error {
			return b.admit(t.Context(), end, tenant, "class", size, replaces)
		}
		require.NoError(t, put("bank", 1000, false))
		require.Zero(t, end.listings, "a tenant without a budget costs no request")
		require.NoError(t, put("shop", 20, false))
		require.ErrorIs(t, put("shop", 20, false), bucket.ErrNoRoom)
		require.NoError(t, put("shop", 20, true), "a full tenant can still delete snapshots")
		require.ErrorIs(t, put("shop", replaceAllowance, true), bucket.ErrNoRoom)
		require.Equal(t, 1, end.listings)

		end.sizes["tenant/shop"], lookupErr = 0, errors.New("the API server is unavailable")
		time.Sleep(2 * relistWhenFull)
		require.NoError(t, put("shop", 100, false), "deletions count")
		require.ErrorIs(t, put("shop", 1, false), bucket.ErrNoRoom)

		lookupErr = podsocket.ErrRefused
		time.Sleep(2 * rereadAfter)
		require.ErrorIs(t, put("bank", 1, false), bucket.ErrNoRoom, "an invalid budget is not ignored")
	})
}
