// Package flow decides how fast a volume's owner may write, so that followers that are somewhat
// slower than the quorum stay in sync. It has no goroutines, clock or I/O.
//
// For each follower, the Controller measures two things: its lag, which is the age of the oldest
// committed record that it has not applied, and its drain rate, at which it applies records while
// it has a backlog. Each checkpoint pauses a follower, so the drain rate is averaged over several
// seconds. The free rate is the rate at which the owner wrote while it was not limited.
//
//  1. A follower with little lag imposes no limit, and neither does a new learner with a small backlog.
//  2. Otherwise the limit is its drain rate times a factor that falls as the lag grows. The factor
//     is 1 at targetLag, so the lag settles there, and a follower that is further behind catches
//     up.
//  3. The limit is never less than half of the free rate.
//  4. A follower that drains more slowly than that could not be kept in sync anyway. It is ignored
//     until it speeds up, and so is a follower that has paused for more than slowTicks. A dead,
//     frozen or very slow follower therefore does not slow the owner.
//
// Rules 3 and 4 alone could leave a follower behind forever. They have three exceptions:
//
//   - A follower that is more than farLag behind must gain on the owner, so the limit is at most
//     gainFactor times its drain rate, even if that is somewhat less than half of the free rate.
//   - A learner also fetches content, which lowers its drain rate for a while. The owner is kept at
//     half of its rate for a slow learner, which is ignored only below learnerShare of the usual
//     thresholds.
//   - If all followers are learners, the owner's rate will fall to that of the fastest one as soon
//     as they vote. For learners that are far behind, that rate takes the place of the free rate.
package flow

import (
	"math"
	"slices"
	"sort"
)

// Durations are in ticks, and rates in bytes per tick.
const (
	startLag  = 2 // lag up to which a follower imposes no limit
	targetLag = 5
	// The factor falls by factorStep with each tick of lag, down to minFactor.
	factorStep = 0.1
	minFactor  = 0.6
	// A follower that lags by more than farLag limits the owner to gainFactor times its drain rate.
	farLag     = 60
	gainFactor = 0.75
	// minBacklog is the backlog, in bytes, below which lag is attributed to latency rather than to
	// low throughput.
	minBacklog = 256 << 10
	// startupBacklog takes the place of minBacklog for a learner, until it first exceeds that or farLag. A new
	// learner applies nothing while it installs its state, but then soon drains a small backlog.
	startupBacklog = 4 << 20

	// These are fractions of the free rate. A follower is ignored after draining below ignoreBelow
	// for slowTicks, and is considered again once it drains above resumeAbove. Both apply to the
	// lower of its recent and its long-term drain rate.
	minShare     = 0.5
	ignoreBelow  = 0.45
	resumeAbove  = 0.55
	slowTicks    = 28
	learnerShare = 0.2
	// A pause of more than outageTicks is an outage, which says nothing about the drain rate.
	outageTicks = 100

	recentTicks = 4   // averaging window of the recent drain rate
	drainTicks  = 160 // averaging window of the long-term drain rate
	freeTicks   = 160 // averaging window of the free rate
	// Once a follower has lagged for episodeTicks, its drain rate during that time counts, too.
	episodeTicks = 16
	// A gap of up to gapTicks between two commits is part of the workload, and lowers the free
	// rate. A longer gap means that the owner was idle.
	gapTicks = 20
	// After a promotion, the free rate is measured again for probeTicks.
	probeTicks = 20
	maxMarks   = 4096
)

// Position is a place in the log: an index, and the total size of the records up to it.
type Position struct {
	Index uint64
	Bytes int64
}

// Follower is the index up to which a follower has applied the log.
type Follower struct {
	ID, Applied uint64
	Learner     bool
}

// Limit is the decision for the next tick. The zero value means no limit.
type Limit struct {
	BytesPerTick int64
	Follower     uint64 // the follower that causes the limit
}

// Controller computes the owner's rate limit. Its zero value is ready to use. It is not safe for
// concurrent use.
type Controller struct {
	tick       int
	marks      []mark // the committed position at each tick in which it changed
	free       average
	limit      Limit
	limitedAt  int // the last tick that returned a limit
	probeUntil int // before this tick there is no limit, so that the free rate is measured again
	followers  map[uint64]*follower
}

type mark struct {
	Position
	tick int
}

// Tick takes the committed position and the followers that the owner should wait for, and returns
// the limit until the next call.
func (c *Controller) Tick(committed Position, followers []Follower) Limit {
	c.tick++
	c.record(committed)
	oldest := committed.Index
	c.limit = Limit{}
	afterPromotion := c.rateAfterPromotion(followers)
	for _, f := range followers {
		oldest = min(oldest, f.Applied)
		rate := int64(c.rateFor(f, committed, afterPromotion))
		if rate > 0 && (c.limit == Limit{} || rate < c.limit.BytesPerTick) {
			c.limit = Limit{rate, f.ID}
		}
	}
	for id := range c.followers {
		if !slices.ContainsFunc(followers, func(f Follower) bool { return f.ID == id }) {
			delete(c.followers, id)
		}
	}
	if c.tick < c.probeUntil {
		c.limit = Limit{}
	}
	if c.limit != (Limit{}) {
		c.limitedAt = c.tick
	}
	c.forget(oldest)
	return c.limit
}

// record adds a mark for the committed position, and updates the free rate.
func (c *Controller) record(committed Position) {
	n := len(c.marks)
	if n > 0 && c.marks[n-1].Index == committed.Index {
		return
	}
	if n > 0 && c.limit == (Limit{}) {
		if gap := c.tick - max(c.marks[n-1].tick, c.limitedAt+1) - 1; gap <= gapTicks {
			for range gap {
				c.free.add(0, freeTicks)
			}
		}
		c.free.add(committed.Bytes-c.marks[n-1].Bytes, freeTicks)
	}
	c.marks = append(c.marks, mark{committed, c.tick})
}

// forget drops the marks that no follower needs, and thins out the others if there are too many.
func (c *Controller) forget(oldest uint64) {
	c.marks = slices.Delete(c.marks, 0, max(c.firstAfter(oldest)-1, 0))
	if len(c.marks) > maxMarks {
		for i := range maxMarks / 4 {
			c.marks[i] = c.marks[2*i]
		}
		c.marks = slices.Delete(c.marks, maxMarks/4, maxMarks/2)
	}
}

func (c *Controller) firstAfter(index uint64) int {
	return sort.Search(len(c.marks), func(i int) bool { return c.marks[i].Index > index })
}

// locate estimates the size of the log up to an index, and returns the age of the next entry.
func (c *Controller) locate(index uint64) (bytes int64, lag int) {
	switch i := c.firstAfter(index); i {
	case len(c.marks):
		return c.marks[i-1].Bytes, 0
	case 0:
		return c.marks[0].Bytes, c.tick - c.marks[0].tick
	default:
		from, to := c.marks[i-1], c.marks[i]
		part := float64(index-from.Index) / float64(to.Index-from.Index)
		return from.Bytes + int64(part*float64(to.Bytes-from.Bytes)), c.tick - to.tick
	}
}

// Backlog estimates how many bytes of committed records come after an index.
func (c *Controller) Backlog(index uint64) int64 {
	if len(c.marks) == 0 {
		return 0
	}
	bytes, _ := c.locate(index)
	return c.marks[len(c.marks)-1].Bytes - bytes
}

// rateAfterPromotion estimates the owner's free rate once all learners vote.
func (c *Controller) rateAfterPromotion(followers []Follower) float64 {
	fastest := 0.0
	for _, progress := range followers {
		f := c.followers[progress.ID]
		if !progress.Learner || f == nil || !f.hadBacklog {
			return c.free.value
		}
		fastest = max(fastest, f.drain.value)
	}
	return min(fastest, c.free.value)
}

// rateFor updates the measurements of a follower, and returns the rate that it allows; 0 means no
// limit.
func (c *Controller) rateFor(progress Follower, committed Position, afterPromotion float64) float64 {
	bytes, lag := c.locate(progress.Applied)
	f := c.followers[progress.ID]
	if f == nil {
		if c.followers == nil {
			c.followers = map[uint64]*follower{}
		}
		f = &follower{}
		c.followers[progress.ID] = f
	}
	if f.learner && !progress.Learner { // the new voter may slow the quorum
		c.free, c.probeUntil = average{}, c.tick+probeTicks
	}
	f.learner = progress.Learner
	if f.stoppedFor++; lag == 0 || progress.Applied != f.applied {
		f.stoppedFor, f.applied = 0, progress.Applied
	}
	backlog := committed.Bytes - bytes
	if f.hadBacklog {
		f.measure(max(bytes-f.bytes, 0))
	}
	f.bytes, f.hadBacklog = bytes, backlog >= minBacklog
	if lag <= startLag || !f.hadBacklog {
		f.slowFor, f.ignored, f.farBehind = 0, false, f.farBehind && f.learner
		f.episode = average{}
		return 0
	}
	f.farBehind = f.farBehind || lag > farLag
	f.judge(c.free.value)
	if f.settled = f.settled || !f.learner || f.farBehind || backlog >= startupBacklog; !f.settled {
		return 0
	}
	if f.ignored {
		return 0
	}
	factor, least := max(1+factorStep*float64(targetLag-lag), minFactor), minShare*c.free.value
	if f.farBehind {
		least = leastFarBehind(f.drain.value, max(afterPromotion, learnerShare*ignoreBelow*c.free.value))
	}
	return math.Ceil(max(factor*f.sustainable(), least))
}

// leastFarBehind returns the lowest limit that a follower which is far behind may impose.
func leastFarBehind(drain, free float64) float64 {
	if drain < ignoreBelow*free {
		return minShare * free // the follower could not stay in sync at this rate anyway
	}
	return min(minShare*free, gainFactor*drain)
}
