package sharedbuf

import (
	"bytes"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
)

func TestMemoryIsValidUntilTheLastRelease(t *testing.T) {
	data, b := Get(1<<20 + 100)
	require.Len(t, data, 1<<20+100)
	require.Zero(t, uintptr(unsafe.Pointer(&data[100]))%4096, "the blocks at the end are not aligned")
	clear(data)
	b.Retain()
	b.Release()
	require.Equal(t, len(data), bytes.Count(data, []byte{0}))
	b.Release()
	require.Equal(t, len(data), bytes.Count(data, []byte{poison}))
}

func TestSmallAndHugeMemoryIsNotShared(t *testing.T) {
	for _, n := range []int{0, 100, maxBytes + 1} {
		data, b := Get(n)
		require.Len(t, data, n)
		require.Nil(t, b)
		b.Retain()
		b.Release()
	}
}

func TestMisuseIsDetected(t *testing.T) {
	require.Panics(t, new(Buffer).Retain)
	require.Panics(t, new(Buffer).Release)
}

func TestMemoryIsReused(t *testing.T) {
	seen := map[*Buffer]bool{}
	for range 100 {
		_, b := Get(1 << 20)
		seen[b] = true
		b.Release()
	}
	require.Less(t, len(seen), 60) // with the race detector, a pool drops a quarter of its items
}
