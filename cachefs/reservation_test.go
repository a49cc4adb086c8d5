package cachefs

import (
	"log/slog"
	"maps"
	"math/rand/v2"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/longtest"
)

// TestReservationsPersist checks that space reserved by fallocate counts as used and remains
// writable after other files fill the volume. Punching, truncating or removing the file releases
// it.
func TestReservationsPersist(t *testing.T) {
	const k = record.BlockSize
	fs, log := openSlow(t, false)
	fs.cfg.Size = 1000 * k
	create := func(name string) meta.Ino {
		a, err := fs.Create(&Caller{}, meta.Root, name, Node{Mode: syscall.S_IFREG | 0o644})
		require.NoError(t, err)
		return a.Ino
	}
	write := func(ino meta.Ino, off uint64, n int) int {
		t.Helper()
		done, err := fs.Write(&Caller{}, ino, off, make([]byte, n), false)
		if err != nil {
			require.ErrorIs(t, err, syscall.ENOSPC)
		}
		return done
	}
	used := func(all, ofFile uint64, ino meta.Ino) {
		t.Helper()
		require.Equal(t, all*k, fs.Statfs().Used)
		a, err := fs.Attr(ino)
		require.NoError(t, err)
		require.Equal(t, ofFile, a.Blocks)
	}
	a, b := create("a"), create("b")
	require.Equal(t, 10*k, write(a, 95*k, 10*k))
	require.NoError(t, fs.Fallocate(&Caller{}, a, 0, 0, 100*k))
	require.NoError(t, fs.Fallocate(&Caller{}, a, FallocKeepSize, 600*k, 100*k-5)) // past EOF
	require.NoError(t, fs.Fallocate(&Caller{}, a, FallocKeepSize, 650*k, 50*k))    // already reserved
	used(205, 205, a)
	require.ErrorIs(t, fs.Fallocate(&Caller{}, b, 0, 0, 796*k), syscall.ENOSPC)
	used(205, 205, a)

	for off := uint64(0); off < 795*k; off += 200 * k {
		require.Equal(t, min(200*k, int(795*k-off)), write(b, off, 200*k))
	}
	require.Zero(t, write(b, 795*k, 1))
	require.Equal(t, 5*k, write(a, 695*k, 10*k), "only the reserved blocks are written")
	require.Equal(t, 95*k, write(a, 0, 95*k))
	used(1000, 205, a)

	// A new owner sees the same reservations.
	log.apply(len(log.pending))
	fs, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 2, Incarnation: 2, Session: 8, NewSession: true,
		Size: 1000 * k, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, false)
	require.NoError(t, err)
	defer fs.Close()
	used(1000, 205, a)
	names, err := fs.ListXattr(meta.Root)
	require.NoError(t, err)
	require.Empty(t, names)

	require.NoError(t, fs.Fallocate(&Caller{}, a, FallocPunchHole|FallocKeepSize, 610*k, 20*k)) // before EOF
	used(980, 185, a)
	require.Equal(t, 20*k, write(b, 795*k, 30*k))
	size := uint64(50 * k)
	_, err = fs.SetAttr(&Caller{}, a, SetAttr{Size: &size})
	require.NoError(t, err)
	used(865, 50, a)
	require.NoError(t, fs.Fallocate(&Caller{}, a, 0, 0, 100*k))
	used(915, 100, a)
	require.NoError(t, fs.Unlink(&Caller{}, meta.Root, "a"))
	require.NoError(t, fs.removeOrphan(a))
	used(815, 815, b)
	require.Empty(t, fs.reservations)
}

// TestRunSet checks that a set and its stored pages track added and removed blocks.
func TestRunSet(t *testing.T) {
	longtest.Skip(t)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	const blocks = 8000
	var set runSet
	var want [blocks]bool
	stored, mostPages := map[uint16][]byte{}, 0
	for n := range 20_000 {
		from, length := r.Uint64N(blocks), 1+r.Uint64N(3)
		if n%5000 == 4999 {
			length = 3000
		}
		next, add := run{from, min(from+length, blocks)}, r.IntN(2) == 0
		edit, ok := set.edit(next, add, maxPages)
		require.True(t, ok)
		set, mostPages = edit.set, max(mostPages, len(edit.set))
		for _, p := range edit.changed {
			stored[p.id] = p.runs.encode()
		}
		for b := next.from; b < next.to; b++ {
			want[b] = add
		}
		if n%500 != 499 {
			continue
		}
		var has, loaded [blocks]bool
		for b := range has {
			has[b] = set.has(uint64(b))
		}
		maps.DeleteFunc(stored, func(_ uint16, value []byte) bool { return len(value) == 0 })
		for _, value := range stored {
			all, err := decodeRuns(value)
			require.NoError(t, err)
			for _, o := range all {
				for b := o.from; b < o.to; b++ {
					require.False(t, loaded[b], "block %d is stored twice", b)
					loaded[b] = true
				}
			}
		}
		require.True(t, has == want && loaded == want, "after %d changes", n+1)
	}
	require.Greater(t, mostPages, 3)
	for _, bad := range [][]byte{nil, make([]byte, 15), make([]byte, 16), runs{{1, 3}, {3, 4}}.encode()} {
		_, err := decodeRuns(bad)
		require.ErrorIs(t, err, meta.ErrMalformed)
	}
}

func TestRunSetIsBounded(t *testing.T) {
	longtest.Skip(t)
	var set runSet
	for n := uint64(0); ; n++ {
		edit, ok := set.edit(run{2 * n, 2*n + 1}, true, 2)
		if !ok {
			require.EqualValues(t, pageRuns/2+maxRuns, n)
			return
		}
		set = edit.set
	}
}

// spaceFile is a file whose space accounting a test follows, in blocks.
type spaceFile struct {
	t   *testing.T
	fs  *FS
	ino meta.Ino
}

func newSpaceFile(t *testing.T, fs *FS, name string) spaceFile {
	a, err := fs.Create(&Caller{}, meta.Root, name, Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	return spaceFile{t, fs, a.Ino}
}

func (f spaceFile) fallocate(mode uint32, first, count uint64) error {
	return f.fs.Fallocate(&Caller{}, f.ino, mode, first*record.BlockSize, count*record.BlockSize)
}

func (f spaceFile) write(caller Caller, first, count uint64) error {
	caller.Whole = true
	_, err := f.fs.Write(&caller, f.ino, first*record.BlockSize, make([]byte, count*record.BlockSize), false)
	return err
}

func (f spaceFile) truncate(blocks uint64) {
	_, err := f.fs.SetAttr(&Caller{}, f.ino, SetAttr{Size: new(blocks * record.BlockSize)})
	require.NoError(f.t, err)
}

func (f spaceFile) hasBlocks(want uint64, why string) {
	f.t.Helper()
	a, err := f.fs.Attr(f.ino)
	require.NoError(f.t, err)
	require.Equal(f.t, want, a.Blocks, why)
}

// TestManyReservedRanges checks that a file can reserve many separate ranges, that a new owner finds
// them, and that the size of a record does not grow with their number.
func TestManyReservedRanges(t *testing.T) {
	longtest.Skip(t)
	const ranges = 10_000
	fs, log := openSlow(t, false)
	f := newSpaceFile(t, fs, "pieces")
	for n := range uint64(ranges) {
		require.NoError(t, f.fallocate(0, n*7919%ranges*2, 1))
		bytes := 0
		for _, m := range log.pending[len(log.pending)-1].Muts {
			bytes += len(m.Value)
		}
		require.Less(t, bytes, 5000)
	}
	log.apply(len(log.pending))
	next, err := Open(t.Context(), Config{Log: log, State: log, Epoch: 2, Incarnation: 2, Session: 8, NewSession: true,
		Size: 1 << 30, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}, false)
	require.NoError(t, err)
	defer next.Close()
	f.fs = next
	f.hasBlocks(ranges, "after a restart")
	require.NoError(t, f.fallocate(FallocPunchHole|FallocKeepSize, 1000, 6000))
	f.hasBlocks(ranges-3000, "after a hole across pages")
	require.NoError(t, f.fallocate(0, 0, 2*ranges))
	f.hasBlocks(2*ranges, "after one allocation of everything")
	f.truncate(0)
	require.Zero(t, next.Used())
	left, err := next.view.reservedRuns()
	require.NoError(t, err)
	require.Empty(t, left)
}

// TestReservedSpaceAsOnExt4 follows reserved space through truncation, holes and zeroing.
func TestReservedSpaceAsOnExt4(t *testing.T) {
	fs, _ := newFS(t, 100*record.BlockSize)
	f := newSpaceFile(t, fs, "log")
	require.NoError(t, f.fallocate(FallocKeepSize, 0, 40))
	f.truncate(10)
	f.hasBlocks(40, "growth keeps the space past the end")
	require.NoError(t, f.fallocate(FallocPunchHole|FallocKeepSize, 20, 5))
	f.hasBlocks(40, "a hole past the end does nothing")
	require.NoError(t, f.fallocate(FallocPunchHole|FallocKeepSize, 8, 100))
	f.hasBlocks(38, "a hole ends with the file")
	f.truncate(10)
	f.hasBlocks(8, "a truncate to the same size releases the space past the end")
	require.NoError(t, f.write(Caller{}, 0, 10))
	require.NoError(t, f.fallocate(FallocZeroRange, 0, 10))
	f.hasBlocks(10, "zeroed data keeps its space")
	require.NoError(t, f.fallocate(FallocZeroRange|FallocKeepSize, 5, 15))
	f.hasBlocks(20, "zeroing reserves holes")

	require.NoError(t, f.write(Caller{}, 0, 1))
	require.ErrorIs(t, f.fallocate(FallocZeroRange, 0, 101), syscall.ENOSPC)
	data, err := fs.Seek(f.ino, 0, SeekData)
	require.NoError(t, err, "a failed call zeroes nothing")
	require.Zero(t, data)
	require.NoError(t, newSpaceFile(t, fs, "other").write(Caller{}, 0, 80))
	require.NoError(t, f.write(Caller{}, 0, 20))
}

// TestVolumeOverItsSize checks that changes that need no more space succeed after mapped writes have
// exceeded the volume's size.
func TestVolumeOverItsSize(t *testing.T) {
	const chunk = record.ChunkBlocks
	fs, _ := newFS(t, 2*record.ChunkSize)
	f := newSpaceFile(t, fs, "log")
	require.NoError(t, f.write(Caller{}, 0, chunk))
	require.NoError(t, f.fallocate(0, chunk, 10))
	require.NoError(t, newSpaceFile(t, fs, "mapped").write(Caller{Stored: true}, 0, chunk))
	require.Greater(t, fs.Used(), fs.Statfs().Size)

	require.NoError(t, f.write(Caller{}, 0, chunk), "overwriting a whole chunk")
	require.NoError(t, f.fallocate(0, 0, chunk+10), "allocating again")
	require.NoError(t, f.write(Caller{}, chunk, 10), "writing to reserved space")
	require.ErrorIs(t, f.write(Caller{}, chunk+10, 1), syscall.ENOSPC)
	require.ErrorIs(t, f.fallocate(0, chunk+10, 1), syscall.ENOSPC)
}

// TestAppendsToAllocatedSpace checks that a file can append to all space that it reserved past EOF
// on a full volume, even while the file is small enough to be stored inline.
func TestAppendsToAllocatedSpace(t *testing.T) {
	const k, line = record.BlockSize, 512
	fs, _ := newFS(t, 11*k)
	log, err := fs.Create(&Caller{}, meta.Root, "log", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	require.NoError(t, fs.Fallocate(&Caller{}, log.Ino, FallocKeepSize, 0, 10*k))
	small, err := fs.Create(&Caller{}, meta.Root, "small", Node{Mode: syscall.S_IFREG | 0o644})
	require.NoError(t, err)
	require.NoError(t, fs.Fallocate(&Caller{}, small.Ino, FallocKeepSize, 0, k))
	_, err = fs.SetAttr(&Caller{}, small.Ino, SetAttr{Size: new(uint64(line))})
	require.NoError(t, err, "a truncate can use the reserved space too")
	for off := uint64(0); off < 10*k; off += line {
		n, err := fs.Write(&Caller{}, log.Ino, off, make([]byte, line), false)
		require.NoError(t, err, "at %d", off)
		require.Equal(t, line, n)
	}
	_, err = fs.Write(&Caller{}, log.Ino, 10*k, make([]byte, line), false)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.EqualValues(t, 11*k, fs.Statfs().Used)
}

// TestReservationsOfAVolumeAreLimited checks the limit, and that writing or removing a file makes room.
func TestReservationsOfAVolumeAreLimited(t *testing.T) {
	fs, _ := newFS(t, 1<<40)
	reserve := func(name string) (meta.Ino, error) {
		a, err := fs.Create(&Caller{}, meta.Root, name, Node{Mode: syscall.S_IFREG | 0o644})
		require.NoError(t, err)
		return a.Ino, fs.Fallocate(&Caller{}, a.Ino, 0, 0, 2*record.BlockSize)
	}
	var last meta.Ino
	for i := range 16384 {
		var err error
		last, err = reserve(strconv.Itoa(i))
		require.NoError(t, err)
	}
	free := fs.Statfs().Avail
	_, err := reserve("refused")
	require.ErrorIs(t, err, syscall.EOPNOTSUPP)
	require.Equal(t, free, fs.Statfs().Avail)
	require.NoError(t, fs.Fallocate(&Caller{}, last, 0, 0, 3*record.BlockSize), "a run may still grow")

	_, err = fs.Write(&Caller{}, last, 0, make([]byte, 3*record.BlockSize), false)
	require.NoError(t, err)
	last, err = reserve("after a write")
	require.NoError(t, err)
	_, err = fs.SetAttr(&Caller{}, last, SetAttr{Size: new(uint64)})
	require.NoError(t, err)
	_, err = reserve("after a truncation")
	require.NoError(t, err)
}
