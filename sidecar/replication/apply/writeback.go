package apply

import "github.com/remora-storage/remora/sidecar/replication/recordlog"

// writebackBytes is the amount of applied content after which writeback starts.
const writebackBytes = 128 << 10

// writeback decides when to start writing applied content to disk ahead of a checkpoint.
//
// A checkpoint after random writes would otherwise send thousands of blocks to the disk at once, and
// every commit would queue behind them. On a slow disk, it would also stop the replica for seconds,
// which the leader cannot distinguish from a hung disk.
type writeback struct {
	unwritten int64 // bytes applied since the last writeback
}

// applied counts newly applied bytes, and reports whether writeback should start now.
func (w *writeback) applied(bytes int64) (start bool) {
	if w.unwritten += bytes; w.unwritten < writebackBytes {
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
