package cachefs

import (
	"bytes"
	"math"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

const page = record.BlockSize

func (f spaceFile) put(stored bool, off uint64, data []byte) {
	f.t.Helper()
	_, err := f.fs.Write(&Caller{Stored: stored}, f.ino, off, data, false)
	require.NoError(f.t, err)
}

func (f spaceFile) get(n int) []byte {
	f.t.Helper()
	b := make([]byte, n)
	n, err := f.fs.Read(&Caller{}, f.ino, 0, b)
	require.NoError(f.t, err)
	return b[:n]
}

func sevens(n int) []byte { return bytes.Repeat([]byte{7}, n) }

// TestWritebackAfterGrowthIsKept writes back the old last page after a truncate has extended the
// file. Another process may have stored to it in between.
func TestWritebackAfterGrowthIsKept(t *testing.T) {
	fs, _ := newFS(t, 1<<30)
	f := newSpaceFile(t, fs, "queue")
	f.put(false, 0, sevens(page+100))
	f.get(2 * page)
	f.truncate(3)
	f.put(true, page, sevens(page))
	require.Equal(t, sevens(2*page), f.get(2*page))
}

// TestEveryHoleIsUnseen checks that Unseen returns the hole that decides a Seek, whatever the kernel
// has read.
func TestEveryHoleIsUnseen(t *testing.T) {
	fs, _ := newFS(t, 1<<30)
	f := newSpaceFile(t, fs, "sparse")
	f.put(false, 8*page, sevens(page))
	unseen := func(off uint64, whence uint32) span {
		from, to := fs.Unseen(f.ino, off, whence)
		return span{from, to}
	}
	require.Equal(t, span{100, 8 * page}, unseen(100, SeekData))
	require.Equal(t, span{100, 8 * page}, unseen(100, SeekHole))
	require.Zero(t, unseen(8*page, SeekData))
	require.Zero(t, unseen(8*page, SeekHole), "the data extends to the end")
	require.Zero(t, unseen(9*page, SeekData))
	require.Zero(t, unseen(9*page, SeekHole))
	f.truncate(20)
	require.Equal(t, span{9 * page, math.MaxInt64}, unseen(8*page, SeekHole))
}

func TestKeepZero(t *testing.T) {
	fs, _ := newFS(t, 1<<30)
	f := newSpaceFile(t, fs, "file")
	release := fs.KeepZero(f.ino, 100, page+10)
	f.put(true, 0, sevens(page))
	require.Equal(t, append(sevens(100), make([]byte, page-100)...), f.get(page))
	release()
	f.put(true, 0, sevens(page))
	require.Equal(t, sevens(page), f.get(page))
}

// TestCopyTouchesOnlyItsOwnPages checks which copies are shortened or left to the kernel.
func TestCopyTouchesOnlyItsOwnPages(t *testing.T) {
	for _, c := range []struct {
		name         string
		size, off, n uint64
		copied       int // 0 means EOPNOTSUPP
	}{
		{"a whole file", 0, 0, page + 10, page + 10},
		{"after a hole", page, 2*page + 5, 10, 10},
		{"over the end", page + 5, page, 10, 10},
		{"whole pages, then a part", 4 * page, 0, page + 10, page},
		{"the start of a page", 4 * page, page, 10, 0},
		{"the end of a page", 4 * page, 10, page - 10, 0},
		{"an append to a partial page", 10, 10, page, 0},
		{"past a partial page", 10, page, page, 0},
	} {
		fs, _ := newFS(t, 1<<30)
		from, to := newSpaceFile(t, fs, "from"), newSpaceFile(t, fs, "to")
		from.put(false, 0, sevens(2*page))
		to.put(false, 0, make([]byte, c.size))
		n, err := fs.CopyRange(&Caller{PageSize: page}, from.ino, 0, to.ino, c.off, c.n)
		require.Equal(t, c.copied, n, c.name)
		if c.copied == 0 {
			require.ErrorIs(t, err, syscall.EOPNOTSUPP, c.name)
		}
	}
}

// TestMappedFilesAreInspected checks that Mapped returns a range only for files that were written
// through a mapping, starting at the lowest written page, and at most once per MappedFor.
func TestMappedFilesAreInspected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, _ := newFS(t, 1<<30)
		f := newSpaceFile(t, fs, "file")
		due := func() span {
			from, to := fs.Mapped(f.ino)
			return span{from, to}
		}
		f.put(false, 0, sevens(page))
		require.Zero(t, due())
		for _, n := range []uint64{9, 3, 5} {
			f.put(true, n*page, sevens(page))
		}
		require.Equal(t, span{3 * page, 7 * page}, due())
		require.Zero(t, due())
		time.Sleep(MappedFor) // advances the fake clock of synctest
		require.Equal(t, span{3 * page, 7 * page}, due())
	})
}

// TestTimesFollowCachedPages checks that mtime advances once for each new content of the cached pages.
func TestTimesFollowCachedPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, _ := newFS(t, 1<<30)
		f := newSpaceFile(t, fs, "file")
		f.put(true, 0, sevens(page))
		start := time.Now().Unix()
		mtimeAfter := func(cached []byte) int64 {
			time.Sleep(time.Second)
			fs.CompareCached(f.ino, 0, cached)
			a, err := fs.Attr(f.ino)
			require.NoError(t, err)
			require.True(t, a.Mapped)
			return a.Mtime.Sec - start
		}
		require.EqualValues(t, 0, mtimeAfter(sevens(page)))
		require.EqualValues(t, 2, mtimeAfter([]byte("one")))
		require.EqualValues(t, 2, mtimeAfter([]byte("one")))
		require.EqualValues(t, 4, mtimeAfter([]byte("two")))
		_, err := fs.SetAttr(&Caller{}, f.ino, SetAttr{Mtime: &meta.Time{Sec: start - 10}})
		require.NoError(t, err)
		require.EqualValues(t, -10, mtimeAfter(sevens(page)))
	})
}
