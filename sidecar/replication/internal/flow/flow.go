// Package flow decides how fast a volume's owner may write, so that followers that are somewhat
// slower than the quorum stay in sync. It has no goroutines, clock or I/O.
//
// For each follower, the Controller measures two things: its lag, which is the age of the oldest
// committed record that it has not applied, and its drain rate, at which it applies records while
// it has a backlog. Each checkpoint pauses a follower, so the drain rate is averaged over several
// seconds. The free rate is the rate at which the owner wrote while it was not limited.
//
//  1. A follower with little lag imposes no limit.
//  2. Otherwise the limit is its drain rate times a factor that falls as the lag grows. The factor
//     is 1 at targetLag, so the lag settles there, and a follower that is further behind catches
//     up.
//  3. The limit is never less than half of the free rate.
//  4. A follower that drains more slowly than that could not be kept in sync anyway. It is ignored
//     until it speeds up, and so is a follower that has paused for more than slowTicks. A dead,
//     frozen or very slow follower therefore does not slow the owner.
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
	// minBacklog is the backlog, in bytes, below which lag is attributed to latency rather than to
	// low throughput.
	minBacklog = 256 << 10

	// These are fractions of the free rate. A follower is ignored after draining below ignoreBelow
	// for slowTicks, and is considered again once it drains above resumeAbove. Both apply to the
	// lower of its recent and its long-term drain rate.
	minShare    = 0.5
	ignoreBelow = 0.45
	resumeAbove = 0.55
	slowTicks   = 28
	// A pause of more than outageTicks is an outage, which says nothing about the drain rate.
	outageTicks = 100

	recentTicks = 4   // averaging window of the recent drain rate
	drainTicks  = 160 // averaging window of the long-term drain rate
	freeTicks   = 160 // averaging window of the free rate
	// A gap of up to gapTicks between two commits is part of the workload, and lowers the free
	// rate. A longer gap means that the owner was idle.
	gapTicks = 20
	maxMarks = 4096
)

// Position is a place in the log: an index, and the total size of the records up to it.
type Position struct {
	Index uint64
	Bytes int64
}

// Follower is the index up to which a follower has applied the log.
type Follower struct{ ID, Applied uint64 }

// Limit is the decision for the next tick. The zero value means no limit.
type Limit struct {
	BytesPerTick int64
	Follower     uint64 // the follower that causes the limit
}

// Controller computes the owner's rate limit. Its zero value is ready to use. It is not safe for
// concurrent use.
type Controller struct {
	tick      int
	marks     []mark // the committed position at each tick in which it changed
	free      average
	limit     Limit
	limitedAt int // the last tick that returned a limit
	followers map[uint64]*follower
}

type mark struct {
	Position
	tick int
}

type follower struct {
	bytes      int64 // bytes applied as of the last tick
	hadBacklog bool
	drain      average
	recent     average
	pausedFor  int
	slowFor    int
	ignored    bool
}

// measure records the bytes that a follower with a backlog has applied in one tick.
func (f *follower) measure(bytes int64) {
	if f.pausedFor++; bytes > 0 {
		if f.pausedFor > outageTicks {
			f.drain = average{}
		}
		f.pausedFor = 0
	}
	f.drain.add(bytes, drainTicks)
	f.recent.add(bytes, recentTicks)
}

// average is an exponentially weighted moving average. Until its window is full, it is a plain
// mean.
type average struct {
	value   float64
	samples int
}

func (a *average) add(sample int64, window int) {
	a.samples = min(a.samples+1, window)
	a.value += (float64(sample) - a.value) / float64(a.samples)
}

// Tick takes the committed position and the followers that the owner should wait for, and returns
// the limit until the next call.
func (c *Controller) Tick(committed Position, followers []Follower) Limit {
	c.tick++
	c.record(committed)
	oldest := committed.Index
	c.limit = Limit{}
	for _, f := range followers {
		oldest = min(oldest, f.Applied)
		rate := int64(c.rateFor(f, committed))
		if rate > 0 && (c.limit == Limit{} || rate < c.limit.BytesPerTick) {
			c.limit = Limit{rate, f.ID}
		}
	}
	for id := range c.followers {
		if !slices.ContainsFunc(followers, func(f Follower) bool { return f.ID == id }) {
			delete(c.followers, id)
		}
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

// rateFor updates the measurements of a follower, and returns the rate that it allows; 0 means no
// limit.
func (c *Controller) rateFor(progress Follower, committed Position) float64 {
	bytes, lag := c.locate(progress.Applied)
	f := c.followers[progress.ID]
	if f == nil {
		if c.followers == nil {
			c.followers = map[uint64]*follower{}
		}
		f = &follower{}
		c.followers[progress.ID] = f
	}
	backlog := committed.Bytes - bytes
	if f.hadBacklog {
		f.measure(max(bytes-f.bytes, 0))
	}
	f.bytes, f.hadBacklog = bytes, backlog >= minBacklog
	if lag <= startLag || !f.hadBacklog {
		f.slowFor, f.ignored = 0, false
		return 0
	}
	switch share := min(f.drain.value, f.recent.value) / c.free.value; {
	case share < ignoreBelow:
		f.slowFor++
		f.ignored = f.ignored || f.slowFor >= slowTicks
	case share > resumeAbove:
		f.slowFor, f.ignored = 0, false
	}
	if f.ignored {
		return 0
	}
	factor := max(1+factorStep*float64(targetLag-lag), minFactor)
	return math.Ceil(max(factor*f.drain.value, minShare*c.free.value))
}
