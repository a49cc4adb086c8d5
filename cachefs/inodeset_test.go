package cachefs

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

func TestInodeSet(t *testing.T) {
	var s inodeSet
	random := rand.New(rand.NewPCG(1, 2))
	model := map[meta.Ino]bool{}
	for range 100_000 {
		// Many of these inode numbers differ by a power of two, to provoke collisions.
		ino := meta.Ino(random.Uint64N(3))<<16 | meta.Ino(random.Uint64N(300))
		in := random.IntN(2) == 0
		require.Equal(t, model[ino], s.has(ino))
		require.Equal(t, model[ino] != in, s.set(ino, in))
		model[ino] = in
	}
	for ino := range model {
		s.set(ino, false)
	}
	require.Empty(t, s.runs, "an empty set takes no memory")
}
