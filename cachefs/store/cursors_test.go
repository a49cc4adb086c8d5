package store

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func cursorKey(prefix byte, n int) []byte {
	return binary.BigEndian.AppendUint32([]byte{prefix}, uint32(n))
}

// cursorFixture has n keys under each of the prefixes 1 and 2, in several tables. The keys for
// which deleted returns true are tombstones.
func cursorFixture(t *testing.T, n int, deleted func(int) bool) *cursors {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableAutomaticCompactions: true})
	require.NoError(t, err)
	for _, remove := range []bool{false, true} {
		b := db.NewBatch()
		for i := range 2 * n {
			if key := cursorKey(byte(1+i/n), i%n); !remove {
				require.NoError(t, b.Set(key, key, nil))
			} else if deleted(i % n) {
				require.NoError(t, b.Delete(key, nil))
			}
		}
		require.NoError(t, b.Commit(pebble.NoSync))
		require.NoError(t, db.Flush())
	}
	c := newCursors(db)
	t.Cleanup(func() {
		require.NoError(t, c.close())
		require.NoError(t, db.Close())
	})
	return c
}

func TestCursorsInAnyOrder(t *testing.T) {
	const n = 500
	deleted := func(i int) bool { return i%3 == 0 }
	c, rng := cursorFixture(t, n, deleted), rand.New(rand.NewPCG(1, 2))
	for step, i := 0, 0; step < 5000; step++ {
		if i += rng.IntN(3); rng.IntN(20) == 0 {
			i = rng.IntN(n + 10)
		}
		prefix := byte(1 + rng.IntN(2))
		var want, got [][]byte
		for k := i; k < min(i+4, n); k++ {
			if !deleted(k) {
				want = append(want, cursorKey(prefix, k))
			}
		}
		if rng.IntN(2) == 0 {
			value, ok, err := c.get(cursorKey(prefix, i))
			require.NoError(t, err)
			require.Equal(t, i < n && !deleted(i), ok, "key %d", i)
			require.True(t, !ok || string(value) == string(want[0]), "key %d", i)
			continue
		}
		require.NoError(t, c.scan(cursorKey(prefix, i), cursorKey(prefix, i+4), func(_, value []byte) error {
			got = append(got, append([]byte(nil), value...))
			return nil
		}))
		require.Equal(t, want, got, "keys from %d", i)
	}
}

// TestCursorsStopAtTheLimit checks that looking up a deleted key does not step through all the
// deleted keys after it.
func TestCursorsStopAtTheLimit(t *testing.T) {
	const n = 5000
	c := cursorFixture(t, n, func(int) bool { return true })
	_, ok, err := c.get(cursorKey(1, 0))
	require.NoError(t, err)
	require.False(t, ok)
	require.Less(t, c.iterators[1].Stats().ForwardStepCount[pebble.InternalIterCall], 10)
}
