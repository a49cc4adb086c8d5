package replication_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/internal/replication/check"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
)

// aheadOfCommit is part of the note that `remora check` prints when a replica has applied entries
// beyond its stored commit index.
const aheadOfCommit = "beyond the journal's last commit index"

// groupImages collects crash images of a group's disks: at every sync, and after every write to an
// arena.
type groupImages struct {
	mu     sync.Mutex
	rng    *rand.Rand
	images []groupImage
}

type groupImage struct {
	fs     *faultfs.FS
	origin string
}

func (g *groupImages) watch(n *node) {
	fs := n.fs.(*faultfs.FS)
	fs.Watch(&faultfs.Hooks{After: func(op *faultfs.Op) {
		if op.Kind != faultfs.Sync && (op.Kind != faultfs.Write || op.Base() != "arena") {
			return
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		cut := faultfs.Cut(g.rng.IntN(int(faultfs.Cuts)))
		g.images = append(g.images, groupImage{fs.Image(g.rng, cut, op),
			fmt.Sprintf("node %d, %v after %v of %s", n.id, cut, op.Kind, op.Path)})
	}})
}

// checkpointedFile starts three replicas with a file of 64 blocks that is included in each
// replica's checkpoint. A journal replay therefore no longer restores those blocks.
func checkpointedFile(t *testing.T) (*trio, meta.Ino) {
	c := newTrio(t, 1, 2, 3)
	owner := c.nodes[1]
	owner.own(true)
	a, err := owner.fs1.Create(&cachefs.Caller{}, meta.Root, "file", cachefs.Node{Mode: syscall.S_IFREG | 0o600})
	require.NoError(t, err)
	owner.overwriteBlocks(a.Ino, 0, 64)
	c.agree()
	for _, n := range c.nodes {
		require.NoError(t, n.group.Checkpoint(t.Context()))
	}
	return c, a.Ino
}

// overwriteBlocks writes blocks of a file and syncs them. Encryption makes each write different on disk.
func (n *node) overwriteBlocks(ino meta.Ino, first, count int) {
	t, caller := n.trio.t, &cachefs.Caller{}
	_, err := n.fs1.Write(caller, ino, uint64(first*record.BlockSize), make([]byte, count*record.BlockSize), false)
	require.NoError(t, err)
	require.NoError(t, n.fs1.Sync(t.Context(), caller))
}

// TestCrashPointsOfGroups runs `remora check` on crash images of the three replicas of a volume
// whose blocks are overwritten in place. The check must report no findings, and the digests at each
// index must agree.
func TestCrashPointsOfGroups(t *testing.T) {
	longtest.Skip(t)
	s := max(*seed, 1)
	t.Logf("-seed=%d", s)
	rng := rand.New(rand.NewPCG(s, 1))
	c, ino := checkpointedFile(t)
	digests, checked, ahead := map[record.Index]string{}, 0, 0
	for round := 0; checked < *points/2 || ahead == 0; round++ {
		require.Less(t, checked, 20**points, "no image is ahead of its commit index, so the test shows little")
		taken := &groupImages{rng: rand.New(rand.NewPCG(rng.Uint64(), 2))}
		for _, n := range c.nodes {
			taken.watch(n)
		}
		for range 1 + rng.IntN(3) {
			c.nodes[1].overwriteBlocks(ino, rng.IntN(64), 1+rng.IntN(3))
		}
		if round%4 == 3 {
			c.nodes[1].file(fmt.Sprint("file-", round), rng.IntN(200_000))
		}
		c.agree()
		require.NoError(t, c.nodes[1+rng.Uint64N(3)].group.Checkpoint(t.Context()))
		for _, n := range c.nodes {
			n.fs.(*faultfs.FS).Watch(nil)
		}
		taken.mu.Lock()
		images := taken.images
		taken.mu.Unlock()
		for _, image := range images {
			report, err := checktest.Run(image.fs, "disk-0", c.key)
			require.NoError(t, err)
			require.Empty(t, report.Findings, image.origin)
			r := report.Replicas[0]
			if other, ok := digests[r.Index]; ok {
				require.Equal(t, other, r.Digest, "%s, index %d", image.origin, r.Index)
			}
			digests[r.Index] = r.Digest
			checked++
			if strings.Contains(fmt.Sprint(report.Notes), aheadOfCommit) {
				ahead++
			}
		}
	}
	t.Logf("%d images, %d of them ahead of their commit index", checked, ahead)
}

// TestCheckFindsCorruptionBesidePendingEntries checks that an entry beyond the commit index
// explains a checksum mismatch only in a block that the entry really overwrote.
func TestCheckFindsCorruptionBesidePendingEntries(t *testing.T) {
	c, ino := checkpointedFile(t)
	arena := diskdir.ArenaPath("disk-0", 1)
	run := func(image *faultfs.FS) check.Report {
		report, err := checktest.Run(image, "disk-0", c.key)
		require.NoError(t, err)
		return report
	}
	// Take images of the owner's disk just before and just after it applies a write of one block.
	type images struct{ before, after *faultfs.FS }
	var (
		fs    = c.nodes[1].fs.(*faultfs.FS)
		found images
		block = -1
	)
	for found.after == nil || !strings.Contains(fmt.Sprint(run(found.after).Notes), aheadOfCommit) {
		block++
		require.Less(t, block, 63, "every commit index reached the journal before its entry was applied")
		taken, rng := make(chan *faultfs.FS, 2), rand.New(rand.NewPCG(1, 1))
		take := func(op *faultfs.Op) {
			if op.Kind == faultfs.Write && op.Base() == "arena" {
				taken <- fs.Image(rng, faultfs.Killed, nil)
			}
		}
		fs.Watch(&faultfs.Hooks{Before: func(op *faultfs.Op) error { take(op); return nil }, After: take})
		c.nodes[1].overwriteBlocks(ino, block, 1)
		found = images{<-taken, <-taken}
		fs.Watch(nil)
	}
	require.Empty(t, run(found.after).Findings)

	corrupt := func(image *faultfs.FS, block int) *faultfs.FS {
		image = image.Image(rand.New(rand.NewPCG(1, 1)), faultfs.Killed, nil)
		require.NoError(t, image.Flip(arena, store.BlockOffset(0, uint32(block))+1000, 3))
		return image
	}
	other := run(corrupt(found.after, 63))
	require.Len(t, other.Findings, 1, "a block that no pending entry writes")
	require.Contains(t, other.Findings[0].Where, "blocks 63 to 63")

	// Make the block's first byte differ from the pending entry's, or the block could pass as a
	// torn write.
	unreached := corrupt(found.before, block)
	first := store.BlockOffset(0, uint32(block))
	if byteAt(t, unreached, arena, first) == byteAt(t, found.after, arena, first) {
		require.NoError(t, unreached.Flip(arena, first, 0))
	}
	require.Len(t, run(unreached).Findings, 1, "a block that a pending entry has not reached")
}

func byteAt(t *testing.T, fs disk.FS, path string, offset int64) byte {
	f, err := fs.Open(path)
	require.NoError(t, err)
	defer f.Close()
	var b [1]byte
	_, err = f.ReadAt(b[:], offset)
	require.NoError(t, err)
	return b[0]
}
