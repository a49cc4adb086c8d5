package powercut

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/replicationtest"
)

// TestFullBtrfs fills the data and metadata space of the btrfs below a volume with unrelated files.
// btrfs then rejects renames and any overwrite that needs copy-on-write. Volume operations must
// fail cleanly, lose nothing, and succeed again once space is freed. The second half repeats this
// with a copy-on-write journal, as older versions created it.
func TestFullBtrfs(t *testing.T) {
	longtest.Skip(t)
	l := newLab(t, btrfs)
	m := l.mountBtrfs(t)
	defer func() { require.NoError(t, m.unmount()) }()
	root, older := filepath.Join(m.dir, "node"), filepath.Join(m.dir, "older")
	require.NoError(t, os.MkdirAll(root, 0o700))
	h := replicationtest.NewHistory(t, l.rng, disk.OS, root)
	defer func() { h.Stop() }()
	for _, name := range []string{"new", "older"} {
		if name == "older" {
			h.Stop()
			require.NoError(t, os.CopyFS(older, os.DirFS(root))) // copying drops the no-copy-on-write flag
			require.NoError(t, os.RemoveAll(root))
			require.NotEmpty(t, copyOnWriteSegments(t, filepath.Join(older, "disk-0")))
			h.Move(disk.OS, older)
			h.Same()
		}
		refused := 0
		for range 2 {
			work(t, h, 30)
			others := fill(t, filepath.Join(m.dir, "others"))
			refused += work(t, h, 40)
			h.Same()
			require.NoError(t, h.Err())
			t.Logf("%s: full with %d unrelated files, %d operations refused", name, others, refused)
			require.NoError(t, os.RemoveAll(filepath.Join(m.dir, "others")))
			restartAfterFailedSync(t, h)
			replicationtest.Eventually(t, "writes succeed again", func() bool { return h.Fits(1<<20) && h.Sync() == nil })
			h.Same()
		}
		require.Positive(t, refused)
	}
	vol := h.Volume()
	a, err := vol.Create(&cachefs.Caller{}, meta.Root, "file", cachefs.Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	for k := uint64(0); len(copyOnWriteSegments(t, h.DiskDir())) > 0; k++ {
		require.Less(t, k, uint64(1000), "still copied on write: %v", copyOnWriteSegments(t, h.DiskDir()))
		// Overwrite existing data, because an overwrite goes through the journal in full.
		_, err := vol.Write(&cachefs.Caller{}, a.Ino, 0, make([]byte, 32<<10), false)
		require.NoError(t, err)
		require.NoError(t, h.Sync())
	}
}

// restartAfterFailedSync restarts the replica if an fsync has failed with ENOSPC. While space is
// being freed, btrfs may accept a write and then fail its fsync. A failed fsync is never retried, so
// the replica stops. It must recover everything that it had acknowledged as synced.
func restartAfterFailedSync(t *testing.T, h *replicationtest.History) {
	dir, err := os.Open(h.Root())
	require.NoError(t, err)
	require.NoError(t, errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close()))
	_ = h.Group().Checkpoint(t.Context()) // waits for background work; h.Err reports a failure
	if err := h.Err(); err != nil {
		require.ErrorContains(t, err, "sync ")
		require.ErrorContains(t, err, unix.ENOSPC.Error())
		t.Logf("restarting the replica after: %v", err)
		h.Stop()
		h.Recover(disk.OS, h.Root())
		h.Check(false)
	}
}

// TestWriteInPlace checks that disk.WriteInPlace disables copy-on-write for new files in a
// directory, even below a directory with compression enabled. Existing files must not change.
func TestWriteInPlace(t *testing.T) {
	l := newLab(t, btrfs)
	m := l.mountBtrfs(t)
	defer func() { require.NoError(t, m.unmount()) }()
	dir, err := os.Open(m.dir)
	require.NoError(t, err)
	const compress = 0x4 // FS_COMPR_FL in linux/fs.h
	require.NoError(t, unix.IoctlSetPointerInt(int(dir.Fd()), unix.FS_IOC_SETFLAGS, compress))
	require.NoError(t, errors.Join(dir.Close(), os.Mkdir(filepath.Join(m.dir, "d"), 0o700)))
	inPlace := func(name string) bool {
		f, err := disk.OS.OpenReadWrite(filepath.Join(m.dir, "d", name), disk.Category)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte("x"), 0)
		require.NoError(t, err)
		in, err := disk.WritesInPlace(f)
		require.NoError(t, errors.Join(err, f.Close()))
		return in
	}
	require.False(t, inPlace("before"))
	d, err := disk.OS.OpenDir(filepath.Join(m.dir, "d"))
	require.NoError(t, err)
	require.NoError(t, disk.WriteInPlace(d))
	require.NoError(t, errors.Join(disk.WriteInPlace(d), d.Close()))
	require.True(t, inPlace("behind"))
	require.False(t, inPlace("before"))
}

func (l *lab) mountBtrfs(t *testing.T) *mounted {
	m, err := btrfs.mount(l.empty, filepath.Join(l.dir, "mnt"), false)
	if errors.Is(err, unix.ENODEV) {
		t.Skip("the kernel has no btrfs")
	}
	require.NoError(t, err)
	return m
}

func work(t *testing.T, h *replicationtest.History, n int) (refused int) {
	for range n {
		full, err := h.FullStep()
		require.NoError(t, err)
		if full {
			refused++
		}
	}
	return refused
}

// fill uses up all data and metadata space of a file system, and returns the number of small files
// that it created.
func fill(t *testing.T, dir string) (files int) {
	require.NoError(t, os.Mkdir(dir, 0o700))
	f, err := os.Create(filepath.Join(dir, "large"))
	require.NoError(t, err)
	for size := 1 << 20; size >= 4096; size /= 2 {
		for err = nil; err == nil; {
			_, err = f.Write(make([]byte, size))
		}
		require.ErrorIs(t, err, unix.ENOSPC)
	}
	require.NoError(t, errors.Join(f.Sync(), f.Close()))
	for ; ; files++ {
		if err := os.Symlink(strings.Repeat("x", 3000), filepath.Join(dir, fmt.Sprint(files))); err != nil {
			require.ErrorIs(t, err, unix.ENOSPC)
			return files
		}
	}
}

// copyOnWriteSegments lists the journal segments in a disk directory that use copy-on-write.
func copyOnWriteSegments(t *testing.T, dir string) (names []string) {
	all, err := filepath.Glob(filepath.Join(dir, "journal", "*.seg"))
	require.NoError(t, err)
	require.NotEmpty(t, all)
	for _, name := range all {
		f, err := disk.OS.Open(name)
		if errors.Is(err, os.ErrNotExist) {
			continue // the journal has just deleted this segment
		}
		require.NoError(t, err)
		in, err := disk.WritesInPlace(f)
		require.NoError(t, errors.Join(err, f.Close()))
		if !in {
			names = append(names, name)
		}
	}
	return names
}
