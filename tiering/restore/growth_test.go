package restore_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/change"
	"github.com/remora-storage/remora/tiering/pack"
)

// metered counts the bytes that are downloaded from a bucket.
type metered struct {
	bucket.Endpoint
	bytes atomic.Int64
}

func (m *metered) Get(ctx context.Context, key string, p []byte, offset int64, same bucket.ETag,
) (int, bucket.Info, error) {
	n, info, err := m.Endpoint.Get(ctx, key, p, offset, same)
	m.bytes.Add(int64(n))
	return n, info, err
}

// smallFiles stores a snapshot of n files whose names sort differently from their inode numbers.
func smallFiles(t *testing.T, n, size int) (*machine, *metered) {
	end := &metered{Endpoint: faulty.New()}
	m := newMachine(t, mrand.New(mrand.NewPCG(13, 53)), end)
	m.cfg.PackBlocks = 4096
	data := make([]byte, size)
	for i := range n {
		ino := m.large(fmt.Sprintf("%x-%d", m.noise.Uint64(), i), 0)
		_, _ = m.noise.Read(data)
		_, err := m.Volume().Write(&cachefs.Caller{}, ino, 0, data, false)
		require.NoError(t, err)
	}
	_, err := m.try()
	require.NoError(t, err)
	end.bytes.Store(0)
	return m, end
}

func requireLinear(t *testing.T, n int, cost func(n int) int64) {
	small, large := cost(n), cost(10*n)
	t.Logf("%d files: %d; %d files: %d", n, small, 10*n, large)
	require.Positive(t, small)
	require.LessOrEqual(t, large, 13*small)
}

// TestRestoreGrowsLinearly counts the work in the blob cache, where every restored file stays
// pinned until the next checkpoint. Lazy restores and log replay insert blobs in the same way.
func TestRestoreGrowsLinearly(t *testing.T) {
	longtest.Skip(t)
	requireLinear(t, 100, func(n int) int64 {
		m, _ := smallFiles(t, n, 3000)
		s := m.newest()
		c := &clone{t: t, cfg: store.Config{FS: disk.OS, Dir: t.TempDir(), BlobCache: 8, Rand: rand.Reader,
			Logger: slog.New(slog.DiscardHandler)}}
		var err error
		c.cfg.Checkpoint, err = s.Install(t.Context(), c.cfg, 1)
		require.NoError(t, err)
		c.open()
		defer c.close()
		require.NoError(t, s.Fill(t.Context(), c.store, nil, c.save))
		return c.store.Counts().CacheProbes
	})
}

// TestDiffGrowsLinearly counts downloaded bytes. The metadata of the larger volume does not fit in
// the page cache.
func TestDiffGrowsLinearly(t *testing.T) {
	longtest.Skip(t)
	requireLinear(t, 150, func(n int) int64 {
		m, end := smallFiles(t, n, cachefs.InlineMax)
		read := func(use func(cachefs.Image) error) error {
			b := browse.New(browse.Config{Catalogue: m.source(), PageBytes: 1 << 20})
			return b.Read(t.Context(), pack.Snapshot{Number: 1}, use)
		}
		unexpected := func(c change.Change) error { return fmt.Errorf("reported %v", c) }
		require.NoError(t, read(func(from cachefs.Image) error {
			return read(func(to cachefs.Image) error { return browse.Diff(t.Context(), from, to, unexpected) })
		}))
		return end.bytes.Load()
	})
}

// TestLocateSkipsPacksWithoutTheBlob checks that, once a pack's index has been read, Locate skips
// the pack for blobs that it does not contain, even after the index has left the cache.
func TestLocateSkipsPacksWithoutTheBlob(t *testing.T) {
	end := &metered{Endpoint: faulty.New()}
	m := newMachine(t, mrand.New(mrand.NewPCG(14, 53)), end)
	first, middle, last := m.chunks("first", 1), m.chunks("middle", 1), m.chunks("last", 1)
	m.cfg.PackBlocks = 64
	for block := range 4 {
		m.overwrite(first, 0, block, 1)
		m.overwrite(last, 0, block, 1)
		_, err := m.try()
		require.NoError(t, err)
	}
	h, err := m.Group().Store().Evictor.Holding(middle, 0)
	require.NoError(t, err)
	s := m.newest()
	s.Warm(t.Context())
	s.ForgetIndexes()
	pieces, err := s.Locate(t.Context(), h.Want)
	require.NoError(t, err)
	require.Equal(t, meta.BitmapOf(0, 8), pieces[0].Blocks)
	require.Equal(t, 1, s.CachedIndexes())
}
