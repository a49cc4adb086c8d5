package browse_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"log/slog"
	mrand "math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

func newTarget(t *testing.T, key []byte) upload.Config {
	keys, err := seal.New(key, "tenant")
	require.NoError(t, err)
	return upload.Config{Bucket: bucket.New(faulty.New(), bucket.Config{}), Volume: "volume", Keys: keys, PackBlocks: 4,
		FS: vfs.NewMem(), Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}
}

func describe(t *testing.T, of upload.Config, n pack.Number) (files string) {
	b := browse.New(browse.Config{Catalogue: of.Catalogue()})
	require.NoError(t, b.Read(t.Context(), pack.Snapshot{Number: n}, func(im cachefs.Image) error {
		files = replicationtest.DescribeFS(t, cachefs.ReadOnly(im, of.Keys))
		return nil
	}))
	return files
}

// newSource stores two snapshots of a new volume. Between them, a part of its file is overwritten.
func newSource(t *testing.T, seed uint64) upload.Config {
	h := replicationtest.NewMemHistory(t, mrand.New(mrand.NewPCG(seed, 5)))
	defer h.Stop()
	cfg := newTarget(t, h.Key())
	cfg.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		owner, err := upload.OwnerOf(h.Group().Store().Exporter, i)
		return owner.Salt, err
	})
	file, err := h.Volume().Create(&cachefs.Caller{}, meta.Root, "file", cachefs.Node{Mode: 0o100644})
	require.NoError(t, err)
	for _, blocks := range []int{16, 1} {
		data := make([]byte, blocks*record.BlockSize)
		_, _ = rand.Read(data)
		_, err = h.Volume().Write(&cachefs.Caller{}, file.Ino, 0, data, false)
		require.NoError(t, err)
		_, err = snapshot.Create(t.Context(), cfg, h.Group(),
			func(ctx context.Context) error { return h.Volume().Sync(ctx, &cachefs.Caller{}) })
		require.NoError(t, err)
	}
	return cfg
}

// TestACopyStartsOverForAnotherSnapshot covers a source that was replaced before its copy was recorded.
func TestACopyStartsOverForAnotherSnapshot(t *testing.T) {
	source, other := newSource(t, 5), newSource(t, 6)
	for name, c := range map[string]struct {
		of            upload.Config // the volume of the first snapshot
		first, second pack.Number
	}{"later": {source, 1, 2}, "earlier": {source, 2, 1}, "other volume": {other, 1, 1}} {
		t.Run(name, func(t *testing.T) {
			key := bytes.Repeat([]byte{7}, seal.KeySize)
			to := newTarget(t, key)
			_, err := browse.New(browse.Config{Catalogue: c.of.Catalogue()}).Copy(t.Context(), c.first, to)
			require.NoError(t, err)
			to.Keys = newTarget(t, key).Keys // each attempt opens the key, without the salts of the last source
			copied, err := browse.New(browse.Config{Catalogue: source.Catalogue()}).Copy(t.Context(), c.second, to)
			require.NoError(t, err)
			require.Equal(t, describe(t, source, c.second), describe(t, to, copied.Number))
		})
	}
}
