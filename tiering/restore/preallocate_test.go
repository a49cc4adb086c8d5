package restore_test

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faulty"
)

// arenaWatcher counts the writes to an arena whose range was preallocated.
type arenaWatcher struct {
	disk.FS
	allocated map[int64]int64 // lengths by offset
	writes    int
}

func (w *arenaWatcher) OpenReadWrite(name string, c disk.WriteCategory, opts ...disk.OpenOption) (disk.File, error) {
	f, err := w.FS.OpenReadWrite(name, c, opts...)
	if err != nil || w.PathBase(name) != "arena" {
		return f, err
	}
	return watchedArena{f, w}, nil
}

type watchedArena struct {
	disk.File
	w *arenaWatcher
}

func (f watchedArena) Preallocate(off, n int64) error {
	f.w.allocated[off] = n
	return f.File.Preallocate(off, n)
}

func (f watchedArena) WriteAt(b []byte, off int64) (int, error) {
	if f.w.allocated[off] == int64(len(b)) {
		f.w.writes++
	}
	return f.File.WriteAt(b, off)
}

// TestRestorePreallocatesSmallFiles checks that a restore allocates exactly the blocks of each
// small file, and nothing for a full chunk or for a chunk that comes from several packs.
func TestRestorePreallocatesSmallFiles(t *testing.T) {
	const files = 10
	m := newMachine(t, mrand.New(mrand.NewPCG(15, 53)), faulty.New())
	for i := range files {
		m.large(fmt.Sprint("small", i), 3000*(1+i%3))
	}
	m.large("full", record.ChunkSize)
	changed := m.chunks("changed", 1)
	for range 2 {
		m.overwrite(changed, 0, 0, 1)
		_, err := m.try()
		require.NoError(t, err)
	}
	s, w := m.newest(), &arenaWatcher{FS: disk.OS, allocated: map[int64]int64{}}
	c := &clone{t: t, cfg: store.Config{FS: w, Dir: t.TempDir(), Bulk: true, Rand: rand.Reader,
		Logger: slog.New(slog.DiscardHandler)}}
	var err error
	c.cfg.Checkpoint, err = s.Install(t.Context(), c.cfg, 1)
	require.NoError(t, err)
	c.open()
	defer c.close()
	require.NoError(t, s.Fill(t.Context(), c.store, nil, c.save))
	require.Len(t, w.allocated, files)
	require.Equal(t, files, w.writes)
}
