package apply

import (
	"time"

	"github.com/remora-storage/remora/sidecar/replication/recordlog"
)

const (
	slowCheckpoint = time.Second
	// After a slow checkpoint, writeback starts after every writebackBytes, for the next
	// writebackCheckpoints.
	writebackBytes       = 2 << 20
	writebackCheckpoints = 256
)

// writeback decides when to start writing applied content to disk ahead of a checkpoint.
//
// On a slow disk, a checkpoint after random writes stops the replica for seconds, which the leader
// cannot distinguish from a hung disk. Early writeback spreads that work, so that flow control sees
// a steady rate. A fast disk does without it, and writes a frequently overwritten block only once
// per checkpoint.
type writeback struct {
	checkpointsLeft int
	unwritten       int64 // bytes applied since the last writeback or checkpoint
}

// checkpointed records the duration of a checkpoint.
func (w *writeback) checkpointed(took time.Duration) {
	w.unwritten, w.checkpointsLeft = 0, max(w.checkpointsLeft-1, 0)
	if took >= slowCheckpoint {
		w.checkpointsLeft = writebackCheckpoints
	}
}

// applied counts newly applied bytes, and reports whether writeback should start now.
func (w *writeback) applied(bytes int64) (start bool) {
	if w.unwritten += bytes; w.checkpointsLeft == 0 || w.unwritten < writebackBytes {
		return false
	}
	w.unwritten = 0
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
