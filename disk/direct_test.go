package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestDirectWriter(t *testing.T) { testDirectWrites(t, (*DirectWriter).WriteAt) }

func testDirectWrites(t *testing.T, write func(*DirectWriter, []byte, int64) (int, error)) {
	f, err := OS.OpenReadWrite(filepath.Join(t.TempDir(), "f"), Category)
	require.NoError(t, err)
	defer f.Close()
	p := OpenDirectWriter(f)
	if p == nil {
		t.Skip("the file system of the temporary directory does not support O_DIRECT")
	}
	buffer := bytes.Repeat([]byte("0123456789abcde"), 10000)
	odd := 1
	for aligned(buffer[odd:]) {
		odd++
	}
	for _, c := range []struct {
		name string
		data []byte
		off  int64
		want int
	}{
		{"aligned", make([]byte, 1<<16), 0, 1 << 16},
		{"unaligned buffer", buffer[odd:][:1<<16], 1 << 16, 1 << 16},
		{"unaligned buffer, reusing the pooled one", buffer[odd+1:][:1<<15], 1 << 17, 1 << 15},
		{"unaligned length", buffer[:10000], 1 << 18, 8192},
		{"unaligned offset", buffer[:8192], 1<<19 + 512, 0},
		{"less than one block", buffer[:100], 1 << 20, 0},
		{"more than one piece", buffer[:pieceBytes+8192], 1 << 21, pieceBytes + 8192},
	} {
		n, err := write(p, c.data, c.off)
		require.NoError(t, err, c.name)
		require.Equal(t, c.want, n, c.name)
		require.Zero(t, cachedPages(t, f), c.name)
		got := make([]byte, n)
		if n > 0 {
			_, err = f.ReadAt(got, c.off)
			require.NoError(t, err, c.name)
			require.Equal(t, c.data[:n], got, c.name)
		}
		require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	}
	require.NoError(t, f.SyncData())
	require.NoError(t, p.Close())
	_, err = write(p, make([]byte, 1<<16), 0)
	require.ErrorIs(t, err, os.ErrClosed)
}

// cachedPages returns the number of pages of f in the page cache. It returns 0 if the kernel lacks
// cachestat(2) or the file is on tmpfs.
func cachedPages(t *testing.T, f File) uint64 {
	var stat unix.Cachestat_t
	var fs unix.Statfs_t
	require.NoError(t, unix.Fstatfs(int(f.Fd()), &fs))
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &stat, 0); err != nil || fs.Type == unix.TMPFS_MAGIC {
		return 0
	}
	return stat.Cache
}

func TestDirectWriterWithoutDescriptor(t *testing.T) {
	f, err := vfs.NewMem().Create("f", Category)
	require.NoError(t, err)
	p := OpenDirectWriter(f)
	n, err := p.WriteAt(make([]byte, 1<<16), 0)
	require.NoError(t, err)
	require.Zero(t, n)
	require.NoError(t, p.Close())
	require.NoError(t, f.Close())
}
