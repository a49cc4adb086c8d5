package growth

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/longtest"
)

var size = flag.Int("size", 2500, "n, the smaller number of chunks or files")

const (
	punchHole = cachefs.FallocPunchHole | cachefs.FallocKeepSize
	mib       = record.ChunkSize
)

// operation is one row of the test. prepare creates a state of size n, and returns what to measure.
type operation struct {
	name     string
	constant bool // the work must not depend on n
	prepare  func(v *volume, n int) func()
}

// onLargeFile returns an operation on a file of n chunks.
func onLargeFile(name string, run func(v *volume, ino meta.Ino, size uint64)) operation {
	return operation{name: name, prepare: func(v *volume, n int) func() {
		ino := v.largeFile("large", n)
		v.restart() // empties the caches
		return func() { run(v, ino, uint64(n)*mib) }
	}}
}

// onDenseFile is like onLargeFile, for an operation that changes no chunk of a file without holes.
func onDenseFile(name string, constant bool, run func(v *volume, ino meta.Ino, size uint64)) operation {
	return operation{name, constant, func(v *volume, n int) func() {
		ino := v.largeFile("large", n)
		v.restart()
		v.dense.Store(true)
		return func() { run(v, ino, uint64(n-1)*mib) }
	}}
}

func (v *volume) restart() {
	v.settle()
	v.stop()
	v.start()
}

func (v *volume) truncate(ino meta.Ino, size uint64) {
	_, err := v.SetAttr(&cachefs.Caller{}, ino, cachefs.SetAttr{Size: &size})
	require.NoError(v.t, err)
}

func (v *volume) fallocate(ino meta.Ino, mode uint32, off, n uint64) {
	require.NoError(v.t, v.Fallocate(&cachefs.Caller{}, ino, mode, off, n))
}

// copy copies the first size bytes of a file, as cp does with copy_file_range.
func (v *volume) copy(from, to meta.Ino, size uint64) {
	for off := uint64(0); off < size; {
		require.NoError(v.t, v.Admit())
		n, err := v.CopyRange(&cachefs.Caller{}, from, off, to, off, size-off)
		require.NoError(v.t, err)
		require.NotZero(v.t, n)
		off += uint64(n)
	}
}

// addAttributes gives a file n KiB of extended attributes. It waits for the store, so that any scan of
// the earlier ones is counted.
func (v *volume) addAttributes(ino meta.Ino, n int) {
	for i := range n / 64 {
		require.NoError(v.t, v.SetXattr(&cachefs.Caller{}, ino, fmt.Sprint("user.", i), make([]byte, cachefs.MaxXattr), 0))
		if i%8 == 0 {
			v.settle()
		}
	}
}

var operations = []operation{
	onLargeFile("unlink", func(v *volume, ino meta.Ino, _ uint64) {
		v.remove("large", ino)
		v.awaitFiles(0)
		require.Zero(v.t, v.Used())
	}),
	onLargeFile("rename over", func(v *volume, ino meta.Ino, _ uint64) {
		v.create("new")
		require.NoError(v.t, v.Rename(&cachefs.Caller{}, meta.Root, "new", meta.Root, "large", 0))
		v.Forget(ino, 1)
		v.awaitFiles(1)
	}),
	onLargeFile("truncate", func(v *volume, ino meta.Ino, _ uint64) {
		v.truncate(ino, mib)
		require.EqualValues(v.t, record.BlockSize, v.Used())
	}),
	onLargeFile("punch", func(v *volume, ino meta.Ino, size uint64) {
		v.fallocate(ino, punchHole, 0, size)
		require.Zero(v.t, v.Used())
	}),
	onLargeFile("zero range", func(v *volume, ino meta.Ino, size uint64) {
		v.fallocate(ino, cachefs.FallocZeroRange, 0, size)
		require.Equal(v.t, size, v.Used())
	}),
	onLargeFile("discard", func(v *volume, ino meta.Ino, size uint64) {
		d := v.Device(ino)
		require.NoError(v.t, d.Discard(nil, 0, size))
		require.Equal(v.t, size/record.ChunkBlocks, d.Discarded())
	}),
	onDenseFile("fallocate", false, func(v *volume, ino meta.Ino, size uint64) { v.fallocate(ino, 0, 0, size) }),
	onDenseFile("seek a hole", false, func(v *volume, ino meta.Ino, size uint64) {
		at, err := v.Seek(ino, 0, cachefs.SeekHole)
		require.NoError(v.t, err)
		require.Equal(v.t, size+record.BlockSize, at)
	}),
	onDenseFile("copy a block", true, func(v *volume, ino meta.Ino, _ uint64) {
		_, err := v.CopyRange(&cachefs.Caller{}, ino, 0, v.create("copy"), 0, record.BlockSize)
		require.NoError(v.t, err)
	}),
	onLargeFile("copy a file", func(v *volume, ino meta.Ino, size uint64) {
		before := v.Used()
		v.copy(ino, v.create("copy"), size-mib+record.BlockSize)
		require.Equal(v.t, 2*before, v.Used())
	}),
	onLargeFile("copy a hole over", func(v *volume, ino meta.Ino, size uint64) {
		hole := v.create("hole")
		v.truncate(hole, size)
		v.copy(hole, ino, size)
		require.Zero(v.t, v.Used())
	}),
	{"revert a creation", false, func(v *volume, n int) func() {
		v.largeFile("large", n)
		return v.revertTo(newVolume(v.t))
	}},
	{"revert a deletion", false, func(v *volume, n int) func() {
		earlier := newVolume(v.t)
		earlier.largeFile("large", n)
		return v.revertTo(earlier)
	}},
	{"add attributes", false, func(v *volume, n int) func() {
		ino := v.create("file")
		return func() { v.addAttributes(ino, n) }
	}},
	{"list attributes", false, func(v *volume, n int) func() {
		ino := v.create("file")
		v.addAttributes(ino, n)
		return func() {
			_, err := v.ListXattr(ino)
			require.NoError(v.t, err)
		}
	}},
	{"unlink with attributes", false, func(v *volume, n int) func() {
		ino := v.create("file")
		v.addAttributes(ino, n)
		return func() {
			v.remove("file", ino)
			v.awaitFiles(0)
			require.Zero(v.t, v.Used())
		}
	}},
	{"remove many files", false, func(v *volume, n int) func() {
		inos := make([]meta.Ino, n)
		for i := range inos {
			inos[i] = v.largeFile(strconv.Itoa(i), 1)
		}
		v.restart()
		return func() {
			for i, ino := range inos {
				v.remove(strconv.Itoa(i), ino)
			}
			v.awaitFiles(0)
		}
	}},
	{"remove a tree", false, func(v *volume, n int) func() {
		v.tree(meta.Root, "tree", n)
		v.restart()
		return func() {
			v.removeAll(meta.Root, "tree")
			v.awaitFiles(0)
		}
	}},
}

func TestOperations(t *testing.T) {
	longtest.Skip(t)
	for _, op := range operations {
		t.Run(op.name, func(t *testing.T) {
			var costs []cost
			for _, n := range []int{*size, 10 * *size} {
				t.Run(strconv.Itoa(n), func(t *testing.T) {
					v := newVolume(t)
					other := v.create("bystander")
					costs = append(costs, v.measure(other, op.prepare(v, n)))
				})
			}
			require.Len(t, costs, 2)
			small, large := costs[0], costs[1]
			t.Logf("n: %+v, 10n: %+v", small, large)
			if op.constant {
				assert.LessOrEqual(t, large.work, 2*small.work, "work")
			} else {
				assert.LessOrEqual(t, large.work, 12*small.work+int64(*size), "work")
			}
			assert.LessOrEqual(t, large.stall, max(2*small.stall, 8<<10), "work while another change waits")
			assert.LessOrEqual(t, large.backlog, max(2*small.backlog, 12<<10), "unapplied operations")
			assert.LessOrEqual(t, large.memory, 2*small.memory+24<<20, "memory")
		})
	}
}

// TestMount checks that what an earlier owner has left does not delay the mount.
func TestMount(t *testing.T) {
	for name, c := range map[string]struct {
		leave func(v *volume, n int)
		after func(v *volume, n int)
	}{
		"an unlinked large file": {func(v *volume, n int) {
			v.largeFile("large", n)
			require.NoError(v.t, v.Unlink(&cachefs.Caller{}, meta.Root, "large"))
		}, func(v *volume, _ int) {
			v.awaitFiles(0)
			require.Zero(v.t, v.Used())
		}},
		"a preallocated large file": {func(v *volume, n int) {
			ino := v.largeFile("large", n)
			v.fallocate(ino, cachefs.FallocZeroRange, 0, record.BlockSize)
			for off := range uint64(n) { // one call would need the space on the disk
				v.fallocate(ino, 0, off*mib, mib)
			}
		}, func(v *volume, n int) { require.EqualValues(v.t, n*mib, v.Used()) }},
	} {
		t.Run(name, func(t *testing.T) {
			var work []int64
			for _, n := range []int{*size, 10 * *size} {
				v := newVolume(t)
				v.create("bystander")
				c.leave(v, n)
				v.settle()
				v.stop()
				before := v.work.Load()
				v.start()
				work = append(work, v.work.Load()-before)
				c.after(v, n)
			}
			assert.LessOrEqual(t, work[1], 3*work[0]+100, "work at n and 10n: %v", work)
		})
	}
}

// TestReplay kills a volume after small changes, which take long to fill the journal.
func TestReplay(t *testing.T) {
	v := newVolume(t)
	ino, most := v.create("file"), 0
	for round := range 4 {
		for range 15_000 {
			require.NoError(t, v.Admit())
			_, err := v.SetAttr(&cachefs.Caller{}, ino, cachefs.SetAttr{MtimeNow: true})
			require.NoError(t, err)
		}
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			next := &volume{t: t, epoch: v.epoch}
			v.settle()
			err := os.ErrNotExist
			for tries := 0; errors.Is(err, os.ErrNotExist) && tries < 10; tries++ { // the journal renames its next segment
				next.dir = t.TempDir()
				err = v.group.Still(t.Context(), func(*store.Store) error { return os.CopyFS(next.dir, os.DirFS(v.dir)) })
			}
			require.NoError(t, err)
			next.start()
			defer next.stop()
			most = max(most, next.replayed)
		})
	}
	require.Greater(t, most, 1000, "the copies were no crash images")
	require.Less(t, most, 25_000, "records replayed")
}
