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

// wrongChecksum is a server that returns a wrong checksum for every object until a given time.
type wrongChecksum struct {
	*faulty.Endpoint
	until time.Time
}

func (e wrongChecksum) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag,
) (int, bucket.Info, error) {
	n, info, err := e.Endpoint.Get(ctx, key, p, offset, same)
	if time.Now().Before(e.until) {
		info.Summed, info.CRC32C = true, ^bucket.Sum(p[:n])
	}
	return n, info, err
}

func TestOnlyALastingMismatchIsCorruption(t *testing.T) {
	for lasts, want := range map[time.Duration]error{2 * time.Second: nil, 20 * time.Second: bucket.ErrCorrupt} {
		synctest.Test(t, func(t *testing.T) {
			b := bucket.New(wrongChecksum{faulty.New(), time.Now().Add(lasts)}, bucket.Config{})
			_, err := b.Replace(t.Context(), "key", "", []byte("content"))
			require.NoError(t, err)
			_, _, err = b.GetAll(t.Context(), "key", 100)
			require.ErrorIs(t, err, want, "a mismatch for %v", lasts)
		})
	}
}
