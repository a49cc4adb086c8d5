package reads

import (
	"slices"
	"time"
)

const (
	// A read is late if it takes longer than lateAfter, plus the time that a modest disk needs for the reads
	// in flight.
	lateAfter  = 40 * time.Millisecond
	perRequest = time.Millisecond
	perMiB     = 50 * time.Millisecond

	// The local disk is slow after lateReads late reads, one after another, with gaps below lateGap. It is
	// also slow if it has completed no read for hungAfter.
	lateReads = 3
	lateGap   = 2 * time.Second
	hungAfter = 2 * time.Second

	probeEvery = time.Second
	// trustTime is how long late reads are ignored once a probe has shown that the disk was only saturated.
	trustTime = 30 * time.Second
	// forgetAfter is when a peer that has failed or was slow gets another chance.
	forgetAfter = 10 * time.Second
	// No peer is worth its CPU time unless local reads take minBusyDelay longer than a fast disk needs for
	// the reads in flight.
	minBusyDelay   = time.Millisecond
	fastPerRequest = 100 * time.Microsecond
	fastPerMiB     = 3 * time.Millisecond
)

// source is the local disk or a peer.
type source struct {
	peer          uint64 // 0 for the local disk
	reads, bytes  int    // in flight
	latency, best time.Duration
	measured      time.Time // when the last read ended, or the first of those in flight began
	failed        bool
	whenBusy      bool // the peer may relieve a saturated disk
}

// ticket is a read in flight.
type ticket struct {
	from    *source
	bytes   int
	began   time.Time
	allowed time.Duration
	fast    time.Duration // what a fast disk would need
}

// selector decides which replica serves a read. It has no clock, lock or I/O.
type selector struct {
	local source
	peers []*source
	delay time.Duration // moving average of how much longer local reads take than on a fast disk

	slow         bool
	late         int       // length of the current series of late reads
	lateEnded    time.Time // when the last of them ended
	probes       int       // since the disk became slow
	probing      bool
	probed       time.Time
	trustedUntil time.Time
	queuedAt     time.Time // when the local reads in flight last explained more than lateAfter
}

// setPeers keeps the measurements of the peers that remain.
func (s *selector) setPeers(ids, whenBusy []uint64) {
	s.peers = slices.DeleteFunc(s.peers, func(p *source) bool { return !slices.Contains(ids, p.peer) })
	for _, id := range ids {
		if !slices.ContainsFunc(s.peers, func(p *source) bool { return p.peer == id }) {
			s.peers = append(s.peers, &source{peer: id})
		}
	}
	for _, p := range s.peers {
		p.whenBusy = slices.Contains(whenBusy, p.peer)
	}
}

// busy reports whether local reads take long enough for a peer to be worth its CPU time.
func (s *selector) busy() bool { return s.delay >= minBusyDelay }

// usesPeers reports whether choose may return a peer.
func (s *selector) usesPeers(now time.Time) bool {
	if waited := now.Sub(s.local.measured); !s.slow && s.local.reads > 0 && waited > hungAfter {
		s.becomeSlow(waited, now)
	}
	return s.slow || s.busy() && slices.ContainsFunc(s.peers, func(p *source) bool { return p.whenBusy })
}

func (s *selector) becomeSlow(latency time.Duration, now time.Time) {
	s.slow, s.local.latency, s.late, s.probes, s.probed = true, latency, 0, 0, now
}

// choose returns the source with the shortest queue among those that are fast enough.
func (s *selector) choose(now time.Time) *source {
	chosen := &s.local
	for _, p := range s.peers {
		if p.reads == 0 && now.Sub(p.measured) > forgetAfter {
			*p = source{peer: p.peer, whenBusy: p.whenBusy}
		}
		if s.helps(p) && (p.reads < chosen.reads || s.slow && chosen == &s.local) {
			chosen = p
		}
	}
	return chosen
}

// helps reports whether a peer may serve a read sooner than the local disk.
func (s *selector) helps(p *source) bool {
	switch local := s.local.latency; {
	case p.failed:
		return false
	case s.slow:
		return p.latency < local/2
	default:
		return p.whenBusy && s.busy() && p.best < local && p.latency < 4*local
	}
}

func (s *selector) begin(from *source, bytes int, now time.Time) ticket {
	if from.reads == 0 {
		from.measured = now
	}
	from.reads, from.bytes = from.reads+1, from.bytes+bytes
	allowed := lateAfter + time.Duration(from.reads)*perRequest + time.Duration(from.bytes)*perMiB>>20
	if from == &s.local && allowed > 2*lateAfter {
		s.queuedAt = now
	}
	fast := time.Duration(from.reads)*fastPerRequest + time.Duration(from.bytes)*fastPerMiB>>20
	return ticket{from, bytes, now, allowed, fast}
}

func (s *selector) end(t ticket, failed bool, now time.Time) {
	from, took := t.from, now.Sub(t.began)
	from.reads, from.bytes, from.measured, from.failed = from.reads-1, from.bytes-t.bytes, now, failed
	if from.best == 0 {
		from.best, from.latency = took, took
	}
	from.best, from.latency = min(from.best, took), from.latency+(took-from.latency)/8
	if from == &s.local {
		s.delay += (took - t.fast - s.delay) / 8
	}
	if from != &s.local || s.slow || took <= t.allowed || t.began.Before(s.lateEnded) || now.Before(s.trustedUntil) {
		return
	}
	if t.began.Sub(s.lateEnded) > lateGap {
		s.late = 0
	}
	if s.late, s.lateEnded = s.late+1, now; s.late == lateReads {
		s.becomeSlow(took, now)
	}
}

// saturates reports whether the local disk has recently had a long queue of reads, or has recovered as soon as
// they stopped.
func (s *selector) saturates(now time.Time) bool {
	return now.Sub(s.queuedAt) < forgetAfter || now.Before(s.trustedUntil)
}

// beginProbe reports whether the caller must time a small read of the slow disk, and pass the result to endProbe.
func (s *selector) beginProbe(now time.Time) bool {
	due := s.slow && !s.probing && (now.Sub(s.probed) >= probeEvery || s.probes == 0 && s.local.reads == 0)
	s.probing = s.probing || due
	return due
}

func (s *selector) endProbe(took time.Duration, now time.Time) {
	s.probing, s.probed, s.probes, s.local.latency = false, now, s.probes+1, took
	if s.slow = took > lateAfter/2; !s.slow && s.probes == 1 {
		s.trustedUntil = now.Add(trustTime)
	}
}
