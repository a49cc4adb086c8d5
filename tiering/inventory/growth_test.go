package inventory

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

const latency = 20 * time.Millisecond

// distant delays and counts reads and writes.
type distant struct {
	*faulty.Endpoint
	requests atomic.Int64
}

func (d *distant) delay() {
	d.requests.Add(1)
	time.Sleep(latency)
}

func (d *distant) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag) (int, bucket.Info, error) {
	d.delay()
	return d.Endpoint.Get(ctx, key, p, offset, same)
}

func (d *distant) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	d.delay()
	return d.Endpoint.Put(ctx, key, body, c)
}

// pruningCost gives each volume a series of snapshots, and prunes it once for each expired one. These prunings
// start one request apart. It returns the number of requests per deleted snapshot.
func pruningCost(t *testing.T, volumes, expired int) (cost float64) {
	times, err := schedule.Parse("@daily", time.UTC, schedule.Keep{Last: 1})
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		store := &distant{Endpoint: faulty.New()}
		c := &Client{Bucket: bucket.New(store, bucket.Config{}), Tenant: "shop", Pruning: new(Pruning)}
		for v := range volumes {
			for i := range expired + 1 {
				addGroup(t, c, Group{Name: fmt.Sprint(v, "-", i), Schedule: "class.a"}, pack.Volume(fmt.Sprint(v)))
			}
		}
		store.requests.Store(0)
		began := time.Now()
		var all sync.WaitGroup
		for range expired {
			for v := range volumes {
				all.Go(func() {
					affected := func(g Group) bool { return g.Has(pack.Volume(fmt.Sprint(v))) }
					_, err := c.PruneByVolume(t.Context(), Series{Name: "class.a", Schedule: times}, affected)
					assert.NoError(t, err)
				})
				time.Sleep(latency)
			}
		}
		all.Wait()
		cost = float64(store.requests.Load()) / float64(volumes*expired)
		t.Logf("%d volumes with %d expired snapshots: %.0f requests for each, %v in total", volumes, expired, cost, time.Since(began))
		inv, err := c.Read(t.Context())
		require.NoError(t, err)
		assert.Equal(t, volumes, len(inv.Groups), "only the last snapshot of each volume remains")
	})
	return cost
}

// TestConcurrentPruningScales covers a schedule of many workloads, and one that is faster than its deletions.
func TestConcurrentPruningScales(t *testing.T) {
	longtest.Skip(t)
	assert.Less(t, pruningCost(t, 120, 1), 2.5*pruningCost(t, 12, 1)) // the retries after conflicts grow with log n
	assert.Less(t, pruningCost(t, 1, 50), 2*pruningCost(t, 1, 5))
}
