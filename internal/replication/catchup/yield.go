package catchup

import (
	"context"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
)

const (
	// A rebuild runs for at least minTurn between two pauses, and pauses for at most maxYield.
	minTurn   = 100 * time.Millisecond
	maxYield  = time.Second
	yieldPoll = 5 * time.Millisecond
)

// logYield shares a replica's disk and CPU between its rebuild and the log. Flow control slows the
// owner for a replica that lags, so a rebuild that starved the log would starve the application.
// The rebuild therefore pauses while the replica lags, but never for longer than it has just run:
// it keeps at least half of the time, and all of it if the replica keeps up.
type logYield struct {
	// positions returns the index that the replica has applied, and the leader's commit index.
	positions func() (applied, committed uint64)

	turnBegan time.Time
	due       uint64 // the commit index when the turn began
}

// wait is called before each batch of the rebuild.
func (y *logYield) wait(ctx context.Context) {
	ran := time.Since(y.turnBegan)
	if ran < minTurn {
		return
	}
	applied, goal := y.positions()
	if applied < y.due {
		end := time.Now().Add(min(ran, maxYield))
		for applied < goal && time.Now().Before(end) && backoff.Sleep(ctx, yieldPoll) {
			applied, _ = y.positions()
		}
	}
	_, y.due = y.positions()
	y.turnBegan = time.Now()
}
