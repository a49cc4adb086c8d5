package replication

import (
	"sync"
	"time"
)

const (
	// lagTolerance is how long a replica may stay more than a second behind the leader, and still
	// be reported as in sync. A checkpoint pauses the apply loop, on a busy disk for seconds, while
	// the replica goes on storing and acknowledging the log.
	lagTolerance = 5 * time.Second
	// A replica that was paused or disconnected first processes outdated messages, which make it
	// look caught up. Its view is trusted once it has been sampled without a gap for settleTime.
	settleTime = 2 * time.Second
)

// syncTracker distinguishes a replica that lags briefly from one that has fallen behind.
type syncTracker struct {
	mu       sync.Mutex
	since    time.Time // start of the current run of samples without a gap
	last     time.Time // the latest sample; zero while no leader is known
	caughtUp time.Time // the latest trusted sample at which the replica was caught up
}

// observe records one sample.
func (t *syncTracker) observe(now time.Time, leaderKnown, caughtUp bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !leaderKnown || now.Sub(t.last) > settleTime {
		t.since, t.caughtUp = now, time.Time{}
	}
	t.last = now
	if caughtUp && now.Sub(t.since) >= settleTime {
		t.caughtUp = now
	}
}

func (t *syncTracker) recentlyCaughtUp(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return now.Sub(t.last) <= settleTime && now.Sub(t.caughtUp) < lagTolerance
}

// RecentlyCaughtUp reports whether the replica has been within a second of the leader during the
// last five seconds, and has been in contact with the leader ever since.
func (g *Group) RecentlyCaughtUp() bool { return g.inSync.recentlyCaughtUp(time.Now()) }
