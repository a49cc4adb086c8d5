package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestSimulationOfJoiningUnderWrites grows a group from one voter to three, while the owner writes more in
// one round trip than the leader keeps in memory.
func TestSimulationOfJoiningUnderWrites(t *testing.T) {
	const timeout = 500 // ticks: a few state transfers, but no long series of reminders
	tuneRuntime(t)
	for seed := range uint64(12) {
		if *simSeed != 0 && seed != *simSeed {
			continue
		}
		logBytes, witness := []int64{1, 1 << 10, 4 << 10}[seed%3], seed/3%2 == 1
		s := simulateWith(t, seed, traceIf(*simSeed != 0), func(s *sim) {
			p := &s.plan
			p.nodes, p.kinds, p.duration, p.logBytes, p.retainBytes = 1, nil, 300*time.Millisecond, logBytes, 0
			p.loss, p.repeat, p.late, p.latency, p.lag = 0, 0, 0, 10*time.Millisecond, 10*time.Millisecond
			p.writeEvery, p.syncTime, p.replaceNode, p.changes = 10*time.Millisecond, time.Millisecond, true, true
			s.afterFaults = func() {
				s.healing, p.witness, p.fsync, p.applyLag = true, witness, 0.3, 5*time.Millisecond
				s.object.copies, s.object.several = 3, true
				s.await("three voters", timeout*p.tick, p.tick, s.whyUnsettled, func() { s.converge(s.finish) })
			}
		})
		require.Empty(t, s.violations, "%d bytes of log, witness %t; replay with -sim-seed %d", logBytes, witness, seed)
	}
}
