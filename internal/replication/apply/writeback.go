package apply

import (
	"time"

	"github.com/remora-storage/remora/internal/replication/recordlog"
)

const (
	// writebackBytes is the amount of applied content after which steady writeback starts the next piece.
	writebackBytes = 128 << 10
	// After a slow checkpoint, writeback is steady for writebackCheckpoints.
	slowCheckpoint       = time.Second
	writebackCheckpoints = 256
	// After content was placed, writeback is steady for this many pieces.
	placedPieces = 16
)

// writeback decides when to start writing applied content to disk ahead of a checkpoint.
//
// A checkpoint after random writes sends thousands of blocks to the disk at once, and commits queue
// behind them. Steady writeback spreads that work, at a cost in throughput. It is used:
//
//   - after a slow checkpoint, which the leader cannot distinguish from a hung disk;
//   - while content is being placed, because those commits wait for the disk in any case;
//   - with a seal file, whose pages double the writes of a checkpoint.
type writeback struct {
	checkpointsLeft int
	piecesLeft      int
	unwritten       int64 // bytes applied since the last writeback or checkpoint
}

// checkpointed records the duration of a checkpoint.
func (w *writeback) checkpointed(took time.Duration) {
	w.unwritten, w.checkpointsLeft = 0, max(w.checkpointsLeft-1, 0)
	if took >= slowCheckpoint {
		w.checkpointsLeft = writebackCheckpoints
	}
}

// placed records that content was placed.
func (w *writeback) placed() { w.piecesLeft = placedPieces }

// applied counts newly applied bytes, and reports whether writeback should start now.
func (w *writeback) applied(bytes int64, sealFile bool) (start bool) {
	steady := w.checkpointsLeft > 0 || w.piecesLeft > 0 || sealFile
	if w.unwritten += bytes; !steady || w.unwritten < writebackBytes {
		return false
	}
	w.unwritten, w.piecesLeft = 0, max(w.piecesLeft-1, 0)
	return true
}

// unplacedBytes returns the size of the items whose content Apply writes to the arena. Placed
// content is synced already.
func unplacedBytes(items []recordlog.Item) (bytes int64) {
	for i := range items {
		if len(items[i].Placed) == 0 {
			bytes += items[i].Size()
		}
	}
	return bytes
}
