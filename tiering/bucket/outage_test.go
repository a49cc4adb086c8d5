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

// TestOutage checks that an outage starts with the first failed request, and that a probe detects
// its end unless writes are being rejected.
func TestOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end, start := faulty.New(), time.Now()
		b := bucket.New(end, bucket.Config{})
		put := func(f faulty.Faults) bucket.Outage {
			end.Fail(f)
			_, _ = b.PutNew(t.Context(), "a", bucket.Bytes(nil))
			return b.Outage()
		}
		probe := func(f faulty.Faults) bucket.Outage {
			end.Fail(f)
			time.Sleep(time.Minute)
			b.Probe(t.Context(), "a")
			return b.Outage()
		}
		require.WithinDuration(t, start, put(faulty.Faults{Passing: 1, Stall: time.Millisecond}).Since, time.Second)
		require.Zero(t, probe(faulty.Faults{}))
		require.Error(t, probe(faulty.Faults{Final: 1}).Err)
		put(faulty.Faults{Final: 1})
		require.Error(t, probe(faulty.Faults{}).Err)
		require.Zero(t, put(faulty.Faults{}))

		ctx, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		_, err := b.Head(ctx, "a")
		require.ErrorContains(t, err, "bucket request timed out")
	})
}
