package replication

import (
	"sync"
	"time"
)

// Progress describes how fast a replica is catching up.
type Progress struct {
	Remaining int64         // bytes of missing content, plus an estimate of the missing log
	Rate      int64         // bytes received per second
	ETA       time.Duration // 0 while Remaining is not shrinking
}

// progressSamples is the number of samples kept. At one sample every sampleTicks, they cover about
// five seconds.
const progressSamples = 12

// progressMeter derives Progress from periodic samples.
type progressMeter struct {
	mu      sync.Mutex
	samples []progressSample // oldest first; none while the replica is in sync
}

type progressSample struct {
	at                  time.Time
	filled, absent      int64  // bytes of content rebuilt so far, and still missing
	logBytes            int64  // total size of the records that this replica has committed
	committed, leaderAt uint64 // commit indexes of this replica and of the leader
}

// sampleProgress records one progress sample. The group's clock calls it periodically.
func (g *Group) sampleProgress() {
	status, position := g.log.Status(), g.log.Position()
	caughtUp := status.Known && uint64(position.Applied) >= status.Settled
	g.inSync.observe(time.Now(), status.Known, caughtUp)
	if !status.Known || caughtUp && !g.Unfilled() {
		g.progress.reset()
		return
	}
	fill := g.filler.Status()
	g.progress.add(progressSample{at: time.Now(), filled: fill.FilledBytes, absent: fill.AbsentBytes,
		logBytes: position.CommittedBytes, committed: uint64(position.Committed), leaderAt: status.Target})
}

// Progress returns how fast the replica is catching up. ok is false if the replica is in sync or
// there are too few samples.
func (g *Group) Progress() (p Progress, ok bool) { return g.progress.estimate() }

func (m *progressMeter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples = nil
}

func (m *progressMeter) add(s progressSample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	// A state transfer increases the missing content abruptly and resets the count of rebuilt
	// bytes, which invalidates the earlier samples.
	if n := len(m.samples); n > 0 && (s.absent > m.samples[n-1].absent || s.filled < m.samples[n-1].filled) {
		m.samples = nil
	}
	m.samples = append(m.samples[max(len(m.samples)-progressSamples+1, 0):], s)
}

func (m *progressMeter) estimate() (p Progress, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) < 2 {
		return p, false
	}
	first, last := m.samples[0], m.samples[len(m.samples)-1]
	seconds, replayed := last.at.Sub(first.at).Seconds(), last.logBytes-first.logBytes
	recordBytes := replayed / int64(max(last.committed-first.committed, 1))
	remaining := func(s progressSample) int64 {
		return s.absent + recordBytes*int64(max(s.leaderAt, s.committed)-s.committed)
	}
	p = Progress{Remaining: remaining(last), Rate: int64(float64(last.filled-first.filled+replayed) / seconds)}
	if gained := remaining(first) - p.Remaining; gained > 0 {
		p.ETA = time.Duration(min(float64(p.Remaining)/float64(gained)*seconds+1, 1e9)) * time.Second
	}
	return p, p.Remaining > 0
}
