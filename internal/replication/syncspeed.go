package replication

import (
	"sync/atomic"
	"time"
)

// Durations in nanoseconds. A disk counts as slow if its last sync took longer than slowSync, and
// for stallMemory after a sync that took longer than stalledSync.
const (
	slowSync    = int64(2 * time.Millisecond)
	stalledSync = int64(100 * time.Millisecond)
	stallMemory = int64(30 * time.Second)
)

// syncSpeed predicts whether a disk's next sync may be slow. A busy disk mixes fast syncs with ones
// that outlast an election timeout, so the last sync alone is not enough.
type syncSpeed struct {
	slow      atomic.Bool
	slowUntil atomic.Int64
}

// observe records a sync that ran from start to end.
func (s *syncSpeed) observe(start, end int64) {
	if end-start > stalledSync {
		s.slowUntil.Store(end + stallMemory)
	}
	s.slow.Store(end-start > slowSync || end < s.slowUntil.Load())
}
