package snapshot

import (
	"time"

	"github.com/remora-storage/remora/cachefs/store"
)

const (
	// busyFor is how long a volume counts as in use after a change.
	busyFor = 2 * time.Second
	// Pauses shorter than minPause are accumulated. Work that took longer than maxPause was waiting
	// for the bucket, not using the disk.
	minPause, maxPause = 2 * time.Millisecond, 10 * time.Millisecond
	// urgentBytes is the size of frozen states at which throttling stops, because frozen states
	// keep growing until the upload is done.
	urgentBytes = 1 << 30
)

// throttle limits an upload to half of the time while applications are writing. An upload at full
// speed would use up the disk bandwidth and delay their syncs.
type throttle struct {
	store interface {
		Batches() int64
		Frozen() []*store.Frozen
		FrozenBytes() int64
	}
	batches int64 // the store's batch count at the last check
	changed time.Time
	resumed time.Time
}

// pause implements upload.Config.Throttle.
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
