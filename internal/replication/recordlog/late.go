package recordlog

import (
	"time"

	"github.com/remora-storage/remora/internal/replication/consensus"
)

// Delayed appends are checked every lateCheckInterval, and sent after maxLateChecks at the latest.
const (
	lateCheckInterval = time.Millisecond
	maxLateChecks     = 10
)

// lateAppends decides when the leader sends the appends that it delays for the follower that the
// quorum does not need (see hold.go in package consensus). It checks at regular intervals, and sends
// them as soon as the other follower has left an entry unacknowledged for a whole interval.
type lateAppends struct {
	log       *Log
	scheduled bool
	index     uint64 // the last index of the log when the pending check was scheduled
	checks    int    // consecutive checks that have left the appends delayed
}

// schedule schedules a check if there are delayed appends.
func (a *lateAppends) schedule() {
	if core := a.log.core; !a.scheduled && core.HasLate() {
		a.scheduled, a.index = true, core.Last()
		a.log.replica.Peers.After(lateCheckInterval, a.check)
	}
}

// check sends the delayed appends if they are due. It acquires the log's lock.
func (a *lateAppends) check() {
	a.log.Step(func(core *consensus.Core) {
		a.scheduled = false
		if a.checks++; a.checks >= maxLateChecks || !core.HasLate() || !core.FollowerHas(a.index) {
			a.checks = 0
			core.Late()
		}
	})
}
