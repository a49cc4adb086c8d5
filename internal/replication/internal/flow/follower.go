package flow

// follower holds the measurements of one follower.
type follower struct {
	bytes      int64 // bytes applied as of the last tick
	hadBacklog bool
	drain      average
	recent     average
	episode    average // the drain rate since the follower last had little lag
	pausedFor  int     // ticks without progress while it had a backlog
	applied    uint64
	stoppedFor int // ticks without progress while it was behind, however little
	slowFor    int
	ignored    bool
	learner    bool
	settled    bool // its time or backlog as a new learner has run out; see startupBacklog
	farBehind  bool // has been more than farLag behind, and has not caught up as a voter since
}

// measure records the bytes that a follower with a backlog has applied in one tick.
func (f *follower) measure(bytes int64) {
	if f.pausedFor++; bytes > 0 {
		if f.pausedFor > outageTicks {
			f.drain, f.episode = average{}, average{}
		}
		f.pausedFor = 0
	}
	f.drain.add(bytes, drainTicks)
	f.recent.add(bytes, recentTicks)
	f.episode.add(bytes, drainTicks)
}

// sustainable returns the rate that a lagging follower is expected to keep up with. If its disk has
// just become slower, the long-term average is too high for several seconds.
func (f *follower) sustainable() float64 {
	if f.episode.samples < episodeTicks {
		return f.drain.value
	}
	return min(f.drain.value, f.episode.value)
}

// judge decides whether a lagging follower is too slow to wait for, given the owner's free rate.
func (f *follower) judge(free float64) {
	share := min(f.drain.value, f.recent.value) / max(free, 1)
	if f.learner {
		share /= learnerShare
	}
	switch {
	// Under a light load, a pause begins long before there is a backlog to measure it with.
	case f.stoppedFor >= slowTicks+recentTicks && !f.learner:
		f.ignored = true
	case share < ignoreBelow:
		f.slowFor++
		f.ignored = f.ignored || f.slowFor >= slowTicks
	default:
		f.slowFor, f.ignored = 0, f.ignored && share <= resumeAbove
	}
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
