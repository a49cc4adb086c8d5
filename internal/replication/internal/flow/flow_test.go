package flow

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	recordBytes    = 4096
	ticksPerSecond = 20
	fullRate       = 1250 // records per tick: about 100 MiB/s
)

// model simulates one follower and an owner that writes as fast as flow control allows. Both rates
// vary by 30% from tick to tick.
type model struct {
	Controller
	rng              *rand.Rand
	written, applied uint64
	history          []uint64 // the value of written at each tick
	limit            Limit
	learner          bool // the follower is a learner
	withVoter        bool // a second follower votes, and never lags

	// The follower pauses for pauseTicks after every checkpointRecords, if that is not 0.
	checkpointRecords, checkpointedAt uint64
	pauseTicks, pausedFor             int
}

// apply advances the follower by up to n records.
func (m *model) apply(n uint64) {
	if m.checkpointRecords > 0 && m.applied-m.checkpointedAt >= m.checkpointRecords {
		if m.pausedFor++; m.pausedFor <= m.pauseTicks {
			return
		}
		m.checkpointedAt, m.pausedFor = m.applied, 0
	}
	m.applied = min(m.applied+n, m.written)
}

func (m *model) followers() []Follower {
	all := []Follower{{ID: 2, Applied: m.applied, Learner: m.learner}}
	if m.withVoter {
		all = append(all, Follower{ID: 3, Applied: m.written})
	}
	return all
}

func newModel(seed uint64) *model { return &model{rng: rand.New(rand.NewPCG(seed, 0))} }

type outcome struct {
	share        float64 // the owner's write rate, as a fraction of fullRate
	maxLag       int     // in ticks
	limitedTicks int
}

// run simulates a number of seconds. The owner's desired rate and the follower's drain rate are
// fractions of fullRate.
func (m *model) run(seconds int, owner, follower float64) (o outcome) {
	before, ticks := m.written, seconds*ticksPerSecond
	rate := func(share float64) uint64 { return uint64(share * fullRate * (0.7 + 0.6*m.rng.Float64())) }
	for range ticks {
		n := rate(owner)
		if m.limit != (Limit{}) {
			n = min(n, uint64(m.limit.BytesPerTick/recordBytes))
			o.limitedTicks++
		}
		// The follower cannot have this tick's records yet.
		m.apply(rate(follower))
		m.written += n
		m.history = append(m.history, m.written)
		lag := 0
		for lag < min(len(m.history), 10*ticksPerSecond) && m.history[len(m.history)-1-lag] > m.applied {
			lag++
		}
		o.maxLag = max(o.maxLag, lag)
		m.limit = m.Tick(Position{m.written, int64(m.written) * recordBytes}, m.followers())
	}
	o.share = float64(m.written-before) / fullRate / float64(ticks)
	return o
}

func eachSeed(t *testing.T, test func(m *model)) {
	for seed := range uint64(5) {
		t.Logf("seed %d", seed)
		test(newModel(seed))
	}
}

func TestAFastFollowerLimitsNothing(t *testing.T) {
	eachSeed(t, func(m *model) { require.Zero(t, m.run(60, 1, 2).limitedTicks) })
}

func TestASlowerFollowerStaysInSync(t *testing.T) {
	eachSeed(t, func(m *model) {
		o := m.run(600, 1, 0.7)
		require.Less(t, o.maxLag, ticksPerSecond/2)
		require.Greater(t, o.share, 0.67)
	})
}

// TestAFollowerWithSlowCheckpointsStaysInSync has a follower that applies at three times the
// owner's rate between checkpoints, and at 70 % of it on average.
func TestAFollowerWithSlowCheckpointsStaysInSync(t *testing.T) {
	for _, pause := range []int{10, 25, 40, 60} {
		eachSeed(t, func(m *model) {
			m.run(10, 1, 3)
			m.pauseTicks, m.checkpointRecords = pause, uint64(float64(pause)*fullRate/(1/0.7-1/3.0))
			o := m.run(600, 1, 3)
			require.Less(t, o.maxLag, pause+ticksPerSecond, "pause of %d ticks", pause)
			require.Greater(t, o.share, 0.5)
		})
	}
}

// The follower's long-term drain rate is that of a disk that was much faster than the owner.
func TestAFollowerThatBecomesSlowerIsNoticedQuickly(t *testing.T) {
	eachSeed(t, func(m *model) {
		m.run(10, 1, 5)
		m.Controller.followers[2].drain = average{value: 5 * fullRate * recordBytes, samples: drainTicks}
		require.Less(t, m.run(60, 1, 0.7).maxLag, ticksPerSecond)
	})
}

func TestAVerySlowFollowerIsIgnoredWithinTwoSeconds(t *testing.T) {
	for _, share := range []float64{0, 0.01, 0.3} {
		eachSeed(t, func(m *model) {
			m.run(10, 1, 2)
			require.Greater(t, m.run(2, 1, share).share, 0.45, "the owner keeps about half of its rate meanwhile")
			require.Zero(t, m.run(600, 1, share).limitedTicks)
			require.LessOrEqual(t, len(m.marks), maxMarks)
		})
	}
}

// At this rate, a frozen follower has a backlog only after more than two seconds.
func TestAFrozenFollowerNeverSlowsALightWriter(t *testing.T) {
	const light = 1.9 / fullRate
	eachSeed(t, func(m *model) {
		m.run(10, light, 1)
		require.Zero(t, m.run(60, light, 0).limitedTicks)
	})
}

func TestAReturningFollowerCatchesUpUnderLoad(t *testing.T) {
	eachSeed(t, func(m *model) {
		m.run(10, 1, 2)
		m.run(60, 1, 0)
		require.InEpsilon(t, 60*ticksPerSecond*fullRate*recordBytes, m.Backlog(m.applied), 0.05)
		require.Greater(t, m.run(240, 1, 0.9).share, 0.5)
		require.Less(t, m.run(10, 1, 0.9).maxLag, ticksPerSecond/2)
	})
}

func TestAModerateWriterIsNotSlowedByACatchUp(t *testing.T) {
	eachSeed(t, func(m *model) {
		m.run(10, 0.2, 1)
		m.run(60, 0.2, 0)
		require.Greater(t, m.run(20, 0.2, 1).share, 0.19)
		require.Zero(t, m.run(10, 0.2, 1).limitedTicks)
	})
}

// An owner that syncs large batches commits in only some ticks. If the other ticks were ignored,
// the free rate would be too high, and half of it more than the follower can sustain.
func TestTheFreeRateOfABurstyOwnerIsItsAverage(t *testing.T) {
	var c Controller
	var at Position
	commit := func(idleTicks int) {
		for range idleTicks {
			c.Tick(at, nil)
		}
		at = Position{at.Index + 1, at.Bytes + 4<<20}
		c.Tick(at, nil)
	}
	for range 200 {
		commit(3)
	}
	require.InEpsilon(t, 1<<20, c.free.value, 0.02)
	commit(60 * ticksPerSecond)
	require.InEpsilon(t, 1<<20, c.free.value, 0.05, "an idle minute does not lower the rate")
}

func TestAFollowerAtHalfOfTheRateCatchesUp(t *testing.T) {
	eachSeed(t, func(m *model) {
		m.run(10, 1, 2)
		m.run(10, 1, 0)
		m.run(5, 1, 0.8) // enough to be considered again
		require.Greater(t, m.run(180, 1, 0.5).share, 0.35)
		require.Less(t, m.run(10, 1, 0.5).maxLag, 4*ticksPerSecond)
	})
}

// A single replica on a local disk can be much faster than the network to its new peers.
func TestTheFirstLearnerCatchesUpWithAFasterOwner(t *testing.T) {
	for _, share := range []float64{0.15, 0.3} {
		eachSeed(t, func(m *model) {
			m.learner = true
			m.run(10, 1, 2)
			require.Greater(t, m.run(120, 1, share).share, share/2)
			require.Less(t, m.run(10, 1, share).maxLag, ticksPerSecond)
		})
	}
}

func TestANewLearnerDoesNotLimitALightWriter(t *testing.T) {
	const light = 0.005 // about 120 small commits per second
	eachSeed(t, func(m *model) {
		m.learner, m.withVoter = true, true
		m.run(10, light, 1)
		require.Zero(t, m.run(2, light, 0).limitedTicks, "while it installs its state")
		require.Zero(t, m.run(10, light, 1).limitedTicks)

		m.run(60, light, 0.85*light)
		require.Less(t, m.run(60, light, 0.85*light).maxLag, ticksPerSecond, "a learner that stays slow catches up")
	})
}

func TestASlowLearnerGetsHalfUnlessItIsVerySlow(t *testing.T) {
	for share, want := range map[float64]float64{0: 1, 0.01: 1, 0.3: 0.5} {
		eachSeed(t, func(m *model) {
			m.learner, m.withVoter = true, share > 0.1
			m.run(10, 1, 2)
			require.Greater(t, m.run(2, 1, share).share, 0.45)
			require.InDelta(t, want, m.run(120, 1, share).share, 0.05)
		})
	}
}

// Once the first learner votes, the quorum limits the owner. The second learner must then gain on
// that rate, and not on the rate of a single replica.
func TestTheFreeRateIsMeasuredAgainAfterAPromotion(t *testing.T) {
	var c Controller
	var at Position
	run := func(ticks int, rate uint64, first Follower, behind uint64) (limit Limit) {
		for range ticks {
			at = Position{at.Index + rate, int64(at.Index+rate) * recordBytes}
			first.Applied = at.Index
			limit = c.Tick(at, []Follower{first, {ID: 3, Applied: at.Index - behind, Learner: true}})
		}
		return limit
	}
	run(200, 1000, Follower{ID: 2, Learner: true}, 0)
	run(200, 300, Follower{ID: 2, Learner: true}, 100_000)
	limit := run(800, 300, Follower{ID: 2}, 100_000)
	require.Positive(t, limit.BytesPerTick)
	require.Less(t, limit.BytesPerTick, int64(200*recordBytes))
}
