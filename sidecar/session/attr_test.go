package session_test

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestBlocksOfAPreallocatedLog checks that space preallocated beyond the end of a small file counts
// in st_blocks.
func TestBlocksOfAPreallocatedLog(t *testing.T) {
	k, _, _, _ := startWithHelper(t, allFlags, "cat >/dev/null")
	node := k.mknod("log")
	k.write(node, []byte("first line"))
	require.NoError(t, k.expectReplies(1))
	errno, _ := k.request(43, node, [4]uint64{2: 1 << 16, 3: unix.FALLOC_FL_KEEP_SIZE}) // FALLOCATE
	require.Zero(t, errno)
	errno, out := k.request(3, node, [2]uint64{}) // GETATTR
	require.Zero(t, errno)
	require.EqualValues(t, 1<<16/512, binary.LittleEndian.Uint64(out[32:]))
}
