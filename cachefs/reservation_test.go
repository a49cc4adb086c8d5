package cachefs

import (
	"log/slog"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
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

	require.NoError(t, fs.Fallocate(&Caller{}, a, FallocPunchHole|FallocKeepSize, 610*k, 20*k))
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

// TestReservationRuns checks that runs track added and removed blocks, stay merged, and survive
// encoding and decoding.
func TestReservationRuns(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	p, want := reservation{}, [64]bool{}
	for range 2000 {
		from := r.Uint64N(60)
		next, in := run{from, from + 1 + r.Uint64N(4)}, r.IntN(2) == 0
		p.runs = p.with(next, in)
		for b := next.from; b < next.to; b++ {
			want[b] = in
		}
		for b := range want {
			require.Equal(t, want[b], p.has(uint64(b)), "block %d of %v after %v %v", b, p.runs, next, in)
		}
		if len(p.runs) > 0 {
			runs, err := decodeRuns(p.encode())
			require.NoError(t, err)
			require.Equal(t, p.runs, runs)
		}
	}
	for _, bad := range [][]byte{nil, make([]byte, 15), make([]byte, 16), (&reservation{runs: []run{{1, 3}, {3, 4}}}).encode()} {
		_, err := decodeRuns(bad)
		require.ErrorIs(t, err, meta.ErrMalformed)
	}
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
