package cachefs

import (
	"math/rand/v2"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

func TestAWalkIsReadAhead(t *testing.T) {
	var w walks
	announced, missed := map[meta.Ino]int{}, 0
	for n := range meta.Ino(1000) {
		for _, ino := range []meta.Ino{100 + 2*n, 50_000 + n} { // two threads, of which one skips files
			if announced[ino] == 0 {
				missed++
			}
			for from, to := w.advance(ino); from < to; from++ {
				announced[from]++
				require.Equal(t, 1, announced[from], "inode %d", from)
				require.LessOrEqual(t, from, ino+maxFilesAhead)
			}
		}
	}
	require.Equal(t, 2*walkAfter, missed)
}

func TestRandomFilesAreNotReadAhead(t *testing.T) {
	const reads = 100_000
	var w walks
	random, announced := rand.New(rand.NewPCG(1, 1)), meta.Ino(0)
	for range reads {
		from, to := w.advance(meta.Ino(random.IntN(2000)))
		announced += to - from
	}
	require.Less(t, announced, meta.Ino(reads/100))
}

// announcements records the blocks that are read ahead, and does background work at once.
type announcements struct {
	Replicas
	blocks []uint32
}

func (a *announcements) Go(work func()) { work() }

func (a *announcements) ReadAhead(_ record.BlobID, _, count uint32) {
	a.blocks = append(a.blocks, count)
}

func TestOnlyTheStartOfTheNextFilesIsReadAhead(t *testing.T) {
	fs, log := openSlow(t, true)
	var files []meta.Ino
	for n, blocks := range []int{2, 2, 2, 2, 3, 0, record.ChunkBlocks} {
		files = append(files, mustCreate(t, fs, meta.Root, strconv.Itoa(n), syscall.S_IFREG))
		mustWrite(t, fs, files[n], 0, sevens(blocks*record.BlockSize))
	}
	mustCreate(t, fs, meta.Root, "d", syscall.S_IFDIR)
	log.apply(len(log.pending))
	var ahead announcements
	fs.cfg.Replicas = &ahead
	for _, ino := range files[:walkAfter] {
		require.Empty(t, ahead.blocks)
		fs.readNeighborsAhead(ino, 0)
	}
	require.Equal(t, []uint32{3, maxBlocksAhead}, ahead.blocks)
}
