package journal

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faultfs"
)

// TestFailureIsFinal checks that after one failed disk operation every call returns the same error.
func TestFailureIsFinal(t *testing.T) {
	for _, op := range []string{"write", "sync", "create", "rename", "remove"} {
		t.Run(op, func(t *testing.T) {
			broken := false
			fs := &faultFS{FS: vfs.NewMem(), before: func(o, _ string, _ int) (int, error) {
				if broken && o == op {
					return 0, errInjected
				}
				return 0, nil
			}}
			o := testOptions(fs)
			o.MaxFree = -1
			j, _ := mustOpen(t, o)
			mustAppend(t, j, "before")
			synced := mustSync(t, j)
			broken = true
			var err error
			for i := 0; err == nil && i < 100; i++ {
				if _, err = j.Append(KindPayload, 1, 1, make([]byte, 4000)); err == nil && i%10 == 0 {
					_, err = j.Sync()
				}
				if err == nil {
					err = j.Release(j.Synced())
				}
			}
			var failed *FailedError
			require.ErrorAs(t, err, &failed)
			require.ErrorIs(t, err, errInjected)
			broken = false
			_, err = j.Append(KindPayload, 1, 1)
			require.Same(t, failed, err)
			_, err = j.Sync()
			require.Same(t, failed, err)
			require.Same(t, failed, j.Prepare())
			require.Same(t, failed, j.Release(j.End()))
			require.GreaterOrEqual(t, j.Synced(), synced)
			require.Same(t, failed, j.Close())
		})
	}
}

func TestAFailedSyncDoesNotLookLikeAFullDisk(t *testing.T) {
	fs, j := faultJournal(t, rand.New(rand.NewPCG(1, 2)))
	appendRecord(t, j, 1, 100)
	fs.Watch(&faultfs.Hooks{Before: func(*faultfs.Op) error { return syscall.ENOSPC }})
	_, err := j.Sync()
	require.ErrorAs(t, err, new(*FailedError))
	require.ErrorIs(t, err, syscall.EIO)
	require.NotErrorIs(t, err, syscall.ENOSPC, "callers would retry forever")
}

// TestNoSpace checks that a full disk rejects only the frames that need a new segment.
func TestNoSpace(t *testing.T) {
	full := false
	mem := vfs.NewMem()
	fs := &faultFS{FS: mem, before: func(op, name string, size int) (int, error) {
		if full && op == "write" && size == zeroFillBytes {
			return 100, fmt.Errorf("%s %s: %w", op, name, syscall.ENOSPC)
		}
		return 0, nil
	}}
	j, _ := mustOpen(t, testOptions(fs))
	full = true
	var err error
	n := 0
	for ; err == nil && n < 1000; n++ {
		_, err = j.Append(KindPayload, 1, 1, make([]byte, 20000))
	}
	require.ErrorIs(t, err, ErrNoSpace)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorIs(t, j.Prepare(), ErrNoSpace)
	mustAppend(t, j, "this still fits")
	mustSync(t, j)
	require.NoError(t, j.Close())

	j, frames := mustOpen(t, testOptions(fs))
	require.Len(t, frames, n)
	require.Nil(t, j.cur, "no space for a segment")
	end := j.End()
	_, err = j.Append(KindPayload, 1, 1)
	require.ErrorIs(t, err, ErrNoSpace)
	require.Equal(t, end, mustSync(t, j))
	require.NoError(t, j.Release(end))
	full = false
	mustAppend(t, j, "space again")
	require.NoError(t, j.Close())
	_, frames = mustOpen(t, testOptions(mem))
	require.Len(t, frames, n+1)
}

// TestFullCopyOnWrite checks the journal on a full copy-on-write file system, where overwrites and
// renames fail. Append must return ErrNoSpace, and Release must still delete segments.
func TestFullCopyOnWrite(t *testing.T) {
	full := false
	mem := vfs.NewMem()
	fs := &faultFS{FS: mem, before: func(op, _ string, size int) (int, error) {
		if full && (op == "write" || op == "create" || op == "rename") {
			return size / 2, syscall.ENOSPC
		}
		return 0, nil
	}}
	o := testOptions(fs)
	j, _ := mustOpen(t, o)
	for range 10 {
		mustAppend(t, j, strings.Repeat("x", 20000))
	}
	end := mustSync(t, j)
	full = true
	for range 3 {
		// Writing half of this frame already makes it valid, because the rest is zeros.
		_, err := j.Append(KindPayload, 1, 1, make([]byte, 5000))
		require.ErrorIs(t, err, ErrNoSpace)
	}
	require.Equal(t, end, mustSync(t, j))
	names, err := mem.List(o.Dir)
	require.NoError(t, err)
	require.NoError(t, j.Release(end))
	left, err := mem.List(o.Dir)
	require.NoError(t, err)
	require.Less(t, len(left), len(names))
	full = false
	mustAppend(t, j, "space again")
	require.NoError(t, j.Close())
	_, frames := mustOpen(t, testOptions(mem))
	require.Equal(t, "space again", frames[len(frames)-1].body)
}

// TestOpenRewritesUnsyncedTail checks that Open rewrites all data above the highest sync mark. The
// page cache cannot be trusted, because the previous process may have exited after a failed fsync.
func TestOpenRewritesUnsyncedTail(t *testing.T) {
	mem := vfs.NewMem()
	j, _ := mustOpen(t, testOptions(mem))
	mustAppend(t, j, "synced")
	mustSync(t, j)
	mustAppend(t, j, "syncMark")
	mustAppend(t, j, strings.Repeat("x", 10000))
	written := 0
	fs := &faultFS{FS: mem, before: func(op, name string, size int) (int, error) {
		if op == "write" && name == segmentName(1) {
			written += size
		}
		return 0, nil
	}}
	_, frames := mustOpen(t, testOptions(fs))
	require.Len(t, frames, 3)
	require.Equal(t, int(frames[2].end-frames[1].lsn), written)
}

// TestRefusedBatch checks that frames of a batch rejected with ENOSPC never reappear. Some of them
// may have been written completely, and the next frame may end exactly where one of them starts.
func TestRefusedBatch(t *testing.T) {
	full := 0
	mem := vfs.NewMem()
	fs := &faultFS{FS: mem, before: func(op, _ string, size int) (int, error) {
		if full > 0 && op == "write" {
			full--
			return size / 2, syscall.ENOSPC
		}
		return 0, nil
	}}
	j, _ := mustOpen(t, testOptions(fs))
	piece := func(b string) Piece { return Piece{Kind: KindEntry, Parts: [][]byte{[]byte(b)}} }
	for _, most := range []int{1, 2} { // the second time, zeroing the torn frames also fails once
		full = most
		_, err := j.AppendAll(7, 8, []Piece{piece("one"), piece("two"), piece("three"), piece("four")})
		require.ErrorIs(t, err, ErrNoSpace)
		full = 0
		mustAppend(t, j, "new")
	}
	require.NoError(t, j.Close())
	_, frames := mustOpen(t, testOptions(mem))
	require.Equal(t, []string{"new", "new"}, bodies(frames))
}
