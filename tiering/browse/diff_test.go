package browse

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"sort"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/tiering/change"
)

// flatImage is a root directory with empty files. It computes its rows, and so needs no memory.
type flatImage struct {
	cachefs.Image
	files  int
	mode   uint32
	failAt int // the file at which a listing fails, if not 0
}

var errListing = errors.New("listing failed")

func (im flatImage) Scan(lower, upper []byte, visit func(key, value []byte) error) error {
	at := func(i int) row {
		if i < im.files {
			in := meta.Inode{Mode: syscall.S_IFREG | im.mode, Nlink: 1}
			return row{meta.InodeKey(meta.Ino(i + 2)), in.Append(nil)}
		}
		i -= im.files
		entry := meta.Dirent{Ino: meta.Ino(i + 2), Type: syscall.DT_REG}
		return row{meta.DirentKey(meta.Root, fmt.Sprintf("%08d", i)), entry.Append(nil)}
	}
	find := func(key []byte) int {
		return sort.Search(2*im.files, func(i int) bool { return bytes.Compare(at(i).key, key) >= 0 })
	}
	for i, end := find(lower), find(upper); i < end; i++ {
		if im.failAt > 0 && i == im.files+im.failAt {
			return errListing
		}
		r := at(i)
		if err := visit(r.key, r.value); err != nil {
			return err
		}
	}
	return nil
}

func TestDiffKeepsLittleForEachFile(t *testing.T) {
	live := func(files int) (heap int64) {
		reported := 0
		err := Diff(t.Context(), flatImage{files: files, mode: 0o644}, flatImage{files: files, mode: 0o600}, func(c change.Change) error {
			if reported++; reported == files/2 {
				require.Equal(t, change.Change{Kind: change.Metadata, Path: fmt.Sprintf("/%08d", reported-1)}, c)
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				heap = int64(m.HeapAlloc)
			}
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, files, reported)
		return heap
	}
	const n = 10_000
	require.Less(t, live(10*n)-live(n), int64(9*n*4), "more than 4 bytes for each file")
}

func TestDiffReportsNothingPastAFailedListing(t *testing.T) {
	whole, failing := flatImage{files: 10}, flatImage{files: 10, failAt: 5}
	unexpected := func(c change.Change) error { return fmt.Errorf("reported %v", c) }
	require.ErrorIs(t, Diff(t.Context(), whole, failing, unexpected), errListing)
	require.ErrorIs(t, Diff(t.Context(), failing, whole, unexpected), errListing)
}
