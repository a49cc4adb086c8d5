package bucket_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
)

// rateLimited is a server that throttles a PUT or DELETE within interval of the last one that it
// processed for the same key.
type rateLimited struct {
	bucket.Endpoint
	interval  time.Duration
	last      map[string]time.Time
	puts      map[string]int // processed PUTs by key
	throttled int
}

func (e *rateLimited) admit(key string) bool {
	if last, ok := e.last[key]; ok && time.Since(last) < e.interval {
		e.throttled++
		return false
	}
	e.last[key] = time.Now()
	return true
}

func (e *rateLimited) Put(ctx context.Context, key string, b bucket.Body, c bucket.Condition) (bucket.ETag, error) {
	if !e.admit(key) {
		return "", bucket.ErrSlowDown
	}
	e.puts[key]++
	return e.Endpoint.Put(ctx, key, b, c)
}

func (e *rateLimited) Delete(ctx context.Context, key string) error {
	if !e.admit(key) {
		return bucket.ErrSlowDown
	}
	return e.Endpoint.Delete(ctx, key)
}

func TestCheckRespectsTheWriteRateOfAKey(t *testing.T) {
	for _, budget := range []time.Duration{time.Nanosecond, time.Minute} {
		for interval, limit := range map[time.Duration]time.Duration{0: 0, time.Second: 2500 * time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				objects, start := faulty.New(), time.Now()
				end := &rateLimited{Endpoint: objects, interval: interval, last: map[string]time.Time{},
					puts: map[string]int{}}
				require.NoError(t, bucket.New(end, bucket.Config{Patience: budget}).Check(t.Context()))
				require.LessOrEqual(t, time.Since(start), limit)
				require.LessOrEqual(t, end.throttled, 2, "once for the rewrites, and once for the deletes")
				for key, n := range end.puts {
					require.LessOrEqual(t, n, 2, key)
				}
				require.Empty(t, objects.Keys())
			})
		}
	}
}

func TestCheckOfAServerThatRejectsConditions(t *testing.T) {
	end := faulty.New()
	end.Fail(faulty.Faults{RejectConditions: true})
	err := bucket.New(end, bucket.Config{}).Check(t.Context())
	require.ErrorIs(t, err, bucket.ErrConditions)
	require.ErrorContains(t, err, "so concurrent writers could destroy each other's snapshots")
}
