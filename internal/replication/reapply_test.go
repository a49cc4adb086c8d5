package replication_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/faultfs"
)

// isolate blocks or unblocks all links of a node.
func (c *trio) isolate(id uint64, blocked bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for peer := range c.nodes {
		c.cut[[2]uint64{id, peer}], c.cut[[2]uint64{peer, id}] = blocked, blocked
	}
}

// killAfterApplying overwrites a block, kills the node when that write has reached its arena, and
// restarts the node without a connection to its peers.
func (n *node) killAfterApplying(ino meta.Ino, block int) {
	fs, taken := n.fs.(*faultfs.FS), make(chan *faultfs.FS, 1)
	fs.Watch(&faultfs.Hooks{After: func(op *faultfs.Op) {
		if op.Kind == faultfs.Write && op.Base() == "arena" {
			taken <- fs.Image(rand.New(rand.NewPCG(1, 1)), faultfs.Killed, nil)
		}
	}})
	n.overwriteBlocks(ino, block, 1)
	image := <-taken
	fs.Watch(nil)
	n.trio.isolate(n.id, true)
	n.stop()
	n.fs = image
	n.start(nil)
}

// TestBlocksAwaitingReapplicationAreNotCorrupt kills a replica after it has applied an entry, and
// before its journal has the commit index. Until it reaches a peer, its arena is ahead of its checksums.
func TestBlocksAwaitingReapplicationAreNotCorrupt(t *testing.T) {
	c, ino := checkpointedFile(t)
	n, block := c.nodes[1], 0
	for ; ; block++ {
		require.Less(t, block, 60, "every commit index reached the journal before its entry was applied")
		n.killAfterApplying(ino, block)
		want, err := n.group.Store().Filler.Want(ino, 0, uint32(block), 1) // as a read does
		require.NoError(t, err)
		if !want.IsZero() {
			break
		}
		c.isolate(n.id, false)
		n.own(false)
		c.agree()
	}
	s := n.group.Store()
	scrub := func() (bad meta.Bitmap) {
		_, err := s.Scrubber.Scrub(t.Context(), nil, 0, func(w store.Want) error { bad = bad.Or(w.Blocks); return nil })
		require.NoError(t, err)
		return bad
	}
	all, err := s.Filler.Want(ino, 0, 0, record.ChunkBlocks)
	require.NoError(t, err)
	all.Blocks = meta.BitmapOf(0, 64)
	_, err = s.Exporter.Export(all) // as a peer's request does
	require.NoError(t, err)
	require.Zero(t, scrub())
	require.Zero(t, s.Counts().BadBlocks)
	require.False(t, n.logs.has("checksum mismatch"))

	corrupt := func(block int) {
		require.NoError(t, n.fs.(*faultfs.FS).Flip(diskdir.ArenaPath("disk-0", 1), store.BlockOffset(0, uint32(block)), 3))
	}
	corrupt(63)
	require.Equal(t, meta.BitmapOf(63, 1), scrub(), "no entry explains a mismatch in another block")
	corrupt(63)

	c.isolate(n.id, false)
	n.own(false)
	c.agree()
	corrupt(block)
	require.Equal(t, meta.BitmapOf(uint32(block), 1), scrub(), "an applied entry explains nothing")
}
