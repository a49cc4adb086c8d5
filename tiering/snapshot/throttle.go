package snapshot

import (
	"time"

	"github.com/remora-storage/remora/cachefs/store"
)

const (
	// busyFor is how long a volume counts as in use after a change.
	busyFor = 2 * time.Second
	// Shorter pauses are saved up. Work that took longer than maxPause has waited for the bucket.
	minPause, maxPause = 2 * time.Millisecond, 10 * time.Millisecond
	// urgentBytes of frozen states end the pauses: the longer an upload takes, the more there will be.
	urgentBytes = 1 << 30
)

// throttle leaves half of the time to programs that write. An upload at full speed uses up the bandwidth of
// the disk, and their syncs queue behind it.
type throttle struct {
	store interface {
		Batches() int64
		Frozen() []*store.Frozen
		FrozenBytes() int64
	}
	batches int64 // of the store, when it was looked at last
	changed time.Time
	resumed time.Time
}

// pause is upload.Config.Throttle.
func (t *throttle) pause() {
	worked := time.Since(t.resumed)
	if worked < minPause {
		return
	}
	if n := t.store.Batches(); n != t.batches {
		t.batches, t.changed = n, time.Now()
	}
	if time.Since(t.changed) < busyFor && len(t.store.Frozen()) == 1 && t.store.FrozenBytes() < urgentBytes {
		time.Sleep(min(worked, maxPause))
	}
	t.resumed = time.Now()
}
