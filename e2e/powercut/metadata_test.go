package powercut

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	fsBlock        = 4096
	jbd2Magic      = 0xc03b3998
	jbd2Superblock = 4 // block type
)

// xfsMagics are the first bytes of XFS's superblock, allocation group headers, B-trees, directory
// blocks and inode clusters.
var xfsMagics = []string{"XFSB", "XAGF", "XAGI", "XAFL", "AB3B", "AB3C", "IAB3", "FIB3", "R3FC", "RMB3", "BMA3", "XDB3", "XDD3", "XDF3"}

// metadataFilter recognizes the writes with which a file system copies its own metadata from its
// log to the final location.
//
// A failed flush does not lose such writes. The kernel reports the error only to the process that
// requested the flush, so the file system would discard its log and lose directory entries or
// extents that an earlier fsync made durable. No application can survive that; Remora reports
// corruption. These writes come at arbitrary times, for example when another process calls sync.
type metadataFilter struct {
	journalStart, journalEnd int64                      // ext4's journal, in bytes
	journaled                map[[sha256.Size]byte]bool // the blocks written to ext4's journal
}

// inPlace reports whether a write contains file system metadata outside the log. It must see all
// writes, in order.
func (m *metadataFilter) inPlace(off int64, data []byte) bool {
	if len(data) < 512 {
		return false
	}
	if slices.Contains(xfsMagics, string(data[:4])) || string(data[:2]) == "IN" && data[4] == 3 { // inode version 3
		return true
	}
	if word := binary.BigEndian.Uint32; word(data) == jbd2Magic && word(data[4:]) == jbd2Superblock && m.journaled == nil {
		m.journalStart, m.journalEnd = off, off+int64(word(data[16:]))*fsBlock
		m.journaled = map[[sha256.Size]byte]bool{}
	}
	found := false
	for block := range slices.Chunk(data, fsBlock) {
		if sum := sha256.Sum256(block); off >= m.journalStart && off < m.journalEnd {
			m.journaled[sum] = true
		} else if m.journaled[sum] && slices.Max(block) > 0 {
			found = true
		}
		off += fsBlock
	}
	return found
}

func TestMetadataFilter(t *testing.T) {
	block := func(text string) []byte { return append([]byte(text), make([]byte, fsBlock-len(text))...) }
	super := block("")
	binary.BigEndian.PutUint32(super, jbd2Magic)
	binary.BigEndian.PutUint32(super[4:], jbd2Superblock)
	binary.BigEndian.PutUint32(super[16:], 10)
	var m metadataFilter
	require.False(t, m.inPlace(100*fsBlock, super))
	require.False(t, m.inPlace(101*fsBlock, slices.Concat(block("directory"), block(""))), "a write to the journal")
	require.False(t, m.inPlace(110*fsBlock, block("file content")))
	require.False(t, m.inPlace(111*fsBlock, block("file content")), "a copy of file content")
	require.False(t, m.inPlace(112*fsBlock, block("")), "zeros")
	require.True(t, m.inPlace(5*fsBlock, slices.Concat(block("other"), block("directory"))))
	require.True(t, m.inPlace(0, block("XAGF")))
}
