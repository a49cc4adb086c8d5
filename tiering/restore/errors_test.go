package restore_test

import (
	"context"
	mrand "math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// large creates a file of the given size and returns its inode number.
func (m *machine) large(name string, size int) meta.Ino {
	a, err := m.Volume().Create(&cachefs.Caller{}, meta.Root, name, cachefs.Node{Mode: 0o100644})
	require.NoError(m.t, err)
	for off := 0; off < size; off += 1 << 20 {
		data := make([]byte, min(size-off, 1<<20))
		for i := range data {
			data[i] = byte(i*7 + off>>20)
		}
		_, err := m.Volume().Write(&cachefs.Caller{}, a.Ino, uint64(off), data, false)
		require.NoError(m.t, err)
	}
	return a.Ino
}

func (m *machine) still(work func(*store.Store) error) {
	require.NoError(m.t, m.Volume().Sync(m.t.Context(), &cachefs.Caller{}))
	require.NoError(m.t, m.Group().Still(m.t.Context(), work))
}

// healing is a replica whose fetches from peers are simulated by a callback.
type healing struct {
	snapshot.Replica
	fetch func(ino meta.Ino, chunk uint64, first, n uint32) error
}

func (h healing) Fetch(_ context.Context, ino meta.Ino, chunk uint64, first, n uint32) error {
	return h.fetch(ino, chunk, first, n)
}

// TestCorruptBlocksAreRepairedBeforeUpload checks that a locally corrupt block is fetched from a
// peer and never uploaded as it is.
func TestCorruptBlocksAreRepairedBeforeUpload(t *testing.T) {
	m := newMachine(t, mrand.New(mrand.NewPCG(3, 53)), faulty.New())
	ino := m.large("file", 100_000)
	var at int64
	good := make([]byte, record.BlockSize)
	m.still(func(s *store.Store) error {
		w, err := s.Filler.Want(ino, 0, 0, 1)
		require.NoError(t, err)
		require.True(t, w.IsZero())
		require.NoError(t, s.Scan(meta.ChunkKey(ino, 0), meta.ChunkKey(ino, 1), func(_, v []byte) error {
			row, err := meta.DecodeChunk(v)
			require.NoError(t, err)
			at, err = s.Offset(row.Blob, 5)
			return err
		}))
		return nil
	})
	f, err := m.FS().OpenReadWrite(m.FS().PathJoin(m.ReplicaDir(), "arena"), disk.Category)
	require.NoError(t, err)
	defer f.Close()
	_, err = f.ReadAt(good, at)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, record.BlockSize), at)
	require.NoError(t, err)

	_, err = upload.Run(t.Context(), m.cfg)
	require.ErrorIs(t, err, upload.ErrMissingBlocks)
	replica := healing{m.Group(), func(of meta.Ino, chunk uint64, first, n uint32) error {
		require.Equal(t, []any{ino, uint64(0), uint32(5), uint32(1)}, []any{of, chunk, first, n})
		_, err := f.WriteAt(good, at)
		return err
	}}
	s, err := snapshot.Create(t.Context(), m.cfg, replica, func(context.Context) error { return nil })
	require.NoError(t, err)
	require.Equal(t, 25, m.sent(s))
}

// TestNoSuchSnapshot checks the errors for a missing snapshot, which must list the available ones,
// for a wrong key, and for missing packs.
func TestNoSuchSnapshot(t *testing.T) {
	rng := mrand.New(mrand.NewPCG(4, 53))
	m := newMachine(t, rng, faulty.New())
	from := &catalogue.Client{Bucket: m.bucket, Volume: volume, Keys: keysOf(t, m.Key())}
	_, err := restore.Find(t.Context(), from, 0)
	require.ErrorIs(t, err, catalogue.ErrNoSnapshot)
	m.steps(20)
	for range 2 {
		_, _, err = m.create(t.Context(), rng)
		require.NoError(t, err)
	}
	u, err := upload.Begin(t.Context(), m.cfg)
	require.NoError(t, err)
	require.NoError(t, u.Close())
	s, err := restore.Find(t.Context(), from, 0)
	require.NoError(t, err)
	require.EqualValues(t, 2, s.Number)
	for _, n := range []pack.Number{3, 4} {
		_, err = restore.Find(t.Context(), from, n)
		require.ErrorIs(t, err, catalogue.ErrNoSnapshot)
		require.ErrorContains(t, err, "available snapshots: @2, @1")
	}
	from.Keys = keysOf(t, make([]byte, 32))
	_, err = restore.Find(t.Context(), from, 1)
	require.ErrorIs(t, err, pack.ErrWrongKey)

	from.Keys = keysOf(t, m.Key())
	s, err = restore.Find(t.Context(), from, 1)
	require.NoError(t, err)
	for _, p := range s.Packs {
		require.NoError(t, m.bucket.Delete(t.Context(), volume.Pack(p.ID)))
	}
	fs := m.FS()
	require.NoError(t, fs.MkdirAll("r", 0o755))
	_, err = s.Install(t.Context(), store.Config{FS: fs, Dir: "r", Logger: m.cfg.Logger}, 1)
	require.ErrorIs(t, err, bucket.ErrNotFound)
}
