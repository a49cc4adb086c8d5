package cachefs

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// TestLockRanges compares random locks of two processes on each of two clients with a table of the
// lock that each process has on each byte.
func TestLockRanges(t *testing.T) {
	const size = 12
	fs, _ := newFS(t, 1<<30)
	var callers [2]Caller
	for i := range callers {
		cl, err := fs.AddClient(string(rune('a'+i)), 1)
		require.NoError(t, err)
		callers[i].Client = cl
	}
	type place struct{ process, offset uint64 }
	held, random := map[place]LockType{}, rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		process, start := random.Uint64N(4), random.Uint64N(size)
		l := Lock{Owner: process % 2, Start: start, End: start + random.Uint64N(size-start), Type: LockType(random.IntN(3))}
		conflicts := false
		for at, kind := range held {
			conflicts = conflicts || at.process != process && l.Start <= at.offset && at.offset <= l.End &&
				l.Type != Unlock && (kind == WriteLock || l.Type == WriteLock)
		}
		require.Equal(t, conflicts, fs.TestLock(&callers[process/2], meta.Root, l).Type != Unlock, "%+v", l)
		_, err := fs.SetLock(&callers[process/2], meta.Root, l)
		if conflicts {
			require.ErrorIs(t, err, syscall.EAGAIN)
			continue
		}
		require.NoError(t, err)
		for offset := l.Start; offset <= l.End; offset++ {
			if held[place{process, offset}] = l.Type; l.Type == Unlock {
				delete(held, place{process, offset})
			}
		}
	}
}
