package remote

import (
	"maps"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
)

const (
	// closeTime is how long after a close its RELEASE is waited for.
	closeTime = 500 * time.Millisecond
	// exitTime is the same for the end of a map or of a process, of which the owner learns nothing earlier.
	exitTime = 100 * time.Millisecond
)

// closingHandles lets a lock be free once its file was closed. close(2) waits for FLUSH, but only the later RELEASE
// shows that the descriptor was the last. A call that meets the lock of a flushed handle therefore waits briefly.
type closingHandles struct {
	started time.Duration // the previous owner may have received any FLUSH until then

	mu      sync.Mutex
	flushed map[fileHandle]time.Duration
}

// fileHandle does not name the client. If two use the same number, a call only waits in vain.
type fileHandle struct {
	ino    meta.Ino
	handle uint64
}

func (c *closingHandles) flush(ino meta.Ino, handle uint64, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushed[fileHandle{ino, handle}] = now
}

// deadline returns until when a call waits for the release of a handle.
func (c *closingHandles) deadline(ino meta.Ino, handle uint64, began time.Duration, awaitsExit bool) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	until := min(max(c.flushed[fileHandle{ino, handle}], c.started), began) + closeTime
	if awaitsExit {
		return max(until, began+exitTime)
	}
	return until
}

func (c *closingHandles) sweep(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.flushed, func(_ fileHandle, at time.Duration) bool { return now > at+2*closeTime })
}
