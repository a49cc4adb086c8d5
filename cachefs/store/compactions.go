package store

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// compactAtSublevels is the number of level 0 sublevels at which a compaction starts. Each checkpoint
// adds one. After random writes, every compaction rewrites the whole next level, so a higher value
// saves writes, at the cost of one more Bloom filter per sublevel in each lookup.
const compactAtSublevels = 6

// deferredSublevels is the number of level 0 sublevels at which deferred compactions run. It is
// below maxSublevels, so that writes need not wait for them.
const deferredSublevels = 16

// DeferMaintenance reduces the store's background work until resume is called, so that the cost of
// replaying a long log does not grow with the size of the volume. Scrubs with a rate limit pause.
// The metadata is compacted less often, which makes lookups slower in the meantime.
func (s *Store) DeferMaintenance() (resume func()) {
	c := s.db.compactions
	c.deferrals.Add(1)
	return func() {
		c.deferrals.Add(-1)
		c.startWaiting()
	}
}

// compactionScheduler runs Pebble's compactions one at a time, unless they are deferred.
type compactionScheduler struct {
	*pebble.ConcurrencyLimitScheduler
	deferrals atomic.Int32
	overdue   atomic.Bool // compactions run in spite of deferrals, until none is left
}

func newCompactionScheduler() *compactionScheduler {
	// The default scheduler wakes ten times per second to check whether more compactions may run
	// concurrently, which dominates the CPU use of an idle replica. Only one compaction runs at a
	// time here, and its completion starts the next.
	return &compactionScheduler{
		ConcurrencyLimitScheduler: pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest(),
	}
}

// Register implements pebble.CompactionScheduler.
func (c *compactionScheduler) Register(goroutines int, db pebble.DBForCompaction) {
	c.ConcurrencyLimitScheduler.Register(goroutines, deferrableDB{db, c})
}

// observe starts the deferred compactions if level 0 has become too deep.
func (c *compactionScheduler) observe(m *pebble.Metrics) {
	switch {
	case c.deferrals.Load() > 0 && m.Levels[0].Sublevels >= deferredSublevels:
		c.overdue.Store(true)
		c.startWaiting()
	case m.Compact.NumInProgress == 0:
		c.overdue.Store(false)
	}
}

// startWaiting starts the compaction that Pebble is waiting to run, if that is allowed now. The
// scheduler looks for one only when a grant is returned.
func (c *compactionScheduler) startWaiting() {
	if granted, grant := c.TrySchedule(); granted {
		grant.Done()
	}
}

// deferrableDB reports a concurrency limit of zero while compactions are deferred.
type deferrableDB struct {
	pebble.DBForCompaction
	scheduler *compactionScheduler
}

func (d deferrableDB) GetAllowedWithoutPermission() int {
	if d.scheduler.deferrals.Load() > 0 && !d.scheduler.overdue.Load() {
		return 0
	}
	return d.DBForCompaction.GetAllowedWithoutPermission()
}
