package journal

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// TestFirstWriteCoversItsPage checks that no append makes the kernel read a page from the disk.
func TestFirstWriteCoversItsPage(t *testing.T) {
	o := testOptions(vfs.NewMem())
	o.SegmentBytes = 4 << 20
	j, _ := mustOpen(t, o)
	j.cur.file = &pageChecker{File: j.cur.file, t: t, cached: map[int64]bool{}}
	var want []string
	for _, n := range []int{1, 100, pageBytes, 1, copyBytes, copyBytes + 1, 1 << 20, 5} {
		want = append(want, strings.Repeat("x", n))
		mustAppend(t, j, want[len(want)-1])
	}
	require.NoError(t, j.Close())
	_, frames := mustOpen(t, o)
	require.Equal(t, want, bodies(frames))
}

// pageChecker fails the test if the first write to a page covers only a part of it.
type pageChecker struct {
	vfs.File
	t      *testing.T
	cached map[int64]bool
}

func (f *pageChecker) WriteAt(p []byte, off int64) (int, error) {
	end := off + int64(len(p))
	for page := off / pageBytes * pageBytes; page < end; page += pageBytes {
		require.True(f.t, f.cached[page] || off <= page && page+pageBytes <= end, "write of [%d, %d)", off, end)
		f.cached[page] = true
	}
	return f.File.WriteAt(p, off)
}
