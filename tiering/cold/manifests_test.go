package cold

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/bubble"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
)

// slowlyEmpty is a bucket that takes a second to report that an object is missing.
type slowlyEmpty struct {
	bucket.Endpoint
	gets atomic.Int64
}

func (e *slowlyEmpty) Get(ctx context.Context, _ string, _ []byte, _ int64, _ bucket.ETag) (int, bucket.Info, error) {
	e.gets.Add(1)
	select {
	case <-ctx.Done():
		return 0, bucket.Info{}, ctx.Err()
	case <-time.After(time.Second):
		return 0, bucket.Info{}, bucket.ErrNotFound
	}
}

// TestReadersShareAManifest cancels the first reader, so that one of the others must take over.
func TestReadersShareAManifest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		end, reads := &slowlyEmpty{}, &manifestReads{}
		from := &catalogue.Client{Bucket: bucket.New(end, bucket.Config{}), Volume: "uid"}
		var readers sync.WaitGroup
		read := func(ctx context.Context, want error) {
			readers.Go(func() {
				_, err := reads.read(ctx, from, 1)
				assert.ErrorIs(t, err, want)
			})
			synctest.Wait()
		}
		first, cancel := context.WithCancel(t.Context())
		read(first, context.Canceled)
		for range 10 {
			read(t.Context(), bucket.ErrNotFound)
		}
		cancel()
		readers.Wait()
		require.EqualValues(t, 2, end.gets.Load())
	})
}
