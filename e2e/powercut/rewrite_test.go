package powercut

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/disk"
)

// TestRewriteExt4 and TestRewriteXFS check what happens when data is rewritten after a failed
// fsync. The file is sparse, and the disk fails one write and then recovers. On ext4 in Linux 6.18,
// the second fsync succeeds, but the blocks read as zeros after a remount. Journal replay therefore
// calls disk.PrepareRewrite first, and that must work on both file systems.
func TestRewriteExt4(t *testing.T) { rewrite(t, ext4) }

func TestRewriteXFS(t *testing.T) { rewrite(t, xfs) }

func rewrite(t *testing.T, fs fileSystem) {
	l := newLab(t, fs)
	t.Logf("%s: rewritten data survives a remount without preparation: %v", fs.name, l.rewrite(t, false, 0))
	for _, written := range []int{0, 4096, 8192} {
		require.True(t, l.rewrite(t, true, written), "rewritten data was lost; %d bytes were overwrites", written)
	}
}

// rewrite repeats a failed write, optionally after disk.PrepareRewrite, and reports whether the data
// survives a remount. The first written bytes of the range have older data on the disk.
func (l *lab) rewrite(t *testing.T, prepare bool, written int) bool {
	l.tally.runs++
	dir := l.directory(t)
	copyFile(t, filepath.Join(dir, "disk.img"), l.empty)
	d := startRecorder(t, dir)
	m, err := l.fs.mount(d.file(), filepath.Join(dir, "mnt"), true)
	require.NoError(t, err)
	name := filepath.Join(m.dir, "file")
	const off, n = 8192, 8192
	data := bytes.Repeat([]byte{'A'}, n)
	write := func(data []byte, prepare bool) error {
		f, err := disk.OS.OpenReadWrite(name, disk.Category)
		require.NoError(t, err)
		defer func() { require.NoError(t, f.Close()) }()
		if prepare {
			require.NoError(t, disk.PrepareRewrite(f, off, n))
			first := make([]byte, 1)
			_, err = f.ReadAt(first, off)
			require.NoError(t, err)
			if written == 0 || written == n { // otherwise, the new block may have reached the disk
				require.Equal(t, written == 0, first[0] == 0, "only unwritten blocks are punched")
			}
		}
		_, err = f.WriteAt(data, off)
		require.NoError(t, err)
		return f.Sync()
	}
	require.NoError(t, os.WriteFile(name, nil, 0o600))
	require.NoError(t, os.Truncate(name, 1<<20))
	require.NoError(t, write(bytes.Repeat([]byte{'O'}, written), false))
	d.send(t, diskCommand{Fault: &fault{Count: 1}})
	require.Error(t, write(data, false))
	require.NoError(t, write(data, prepare))
	require.NoError(t, m.unmount())
	m, err = l.fs.mount(d.file(), filepath.Join(dir, "mnt"), true)
	require.NoError(t, err)
	b, err := os.ReadFile(name)
	require.NoError(t, err)
	require.NoError(t, m.unmount())
	require.NoError(t, d.stop())
	return bytes.Equal(b[off:off+n], data)
}
