package telemetry

import (
	"sync"
	"sync/atomic"
	"time"
)

// The flight recorder of a volume has the FlightPerSecond slowest requests of each second of the last
// FlightWindow, whatever the volume's rule, and also where spans go nowhere.
const (
	FlightWindow    = time.Minute
	FlightPerSecond = 5
)

// flightRecorder costs a request that is not among the slowest two loads and no lock.
type flightRecorder struct {
	until atomic.Int64 // the end of the newest second
	floor atomic.Int64 // the lowest rank in it, once it is full

	mu      sync.Mutex
	seconds []flightSecond // circular; apart, so that it is not scanned for pointers
}

type flightSecond struct {
	second  int64
	count   int
	entries [FlightPerSecond]flightEntry
}

type flightEntry struct {
	rank int64
	kept bool // it was given to the exporter
	rec  record
	wait wait
}

// rank is a request's time. A failure counts as slow: it stays, and a flood of them hides nothing slower.
func rank(took int64, failed bool) int64 {
	if failed {
		return max(took, slowFloor)
	}
	return took
}

func (f *flightRecorder) wants(now, rank int64) bool {
	return rank > f.floor.Load() || now >= f.until.Load()
}

func (f *flightRecorder) add(io *IO, rank int64, kept bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	second := io.rec.end / int64(time.Second)
	s := &f.seconds[uint64(second)%uint64(len(f.seconds))]
	if s.second != second {
		s.second, s.count = second, 0
	}
	var e *flightEntry
	if s.count < FlightPerSecond {
		e = &s.entries[s.count]
		s.count++
	} else if e = s.lowest(); rank <= e.rank {
		return
	}
	*e = flightEntry{rank: rank, kept: kept, rec: io.rec}
	if io.waited {
		e.wait, e.rec.leftOut = io.wait, io.wait.leftOut
	}
	if until := (second + 1) * int64(time.Second); until >= f.until.Load() {
		floor := int64(0)
		if s.count == FlightPerSecond {
			floor = s.lowest().rank
		}
		f.floor.Store(floor)
		f.until.Store(until)
	}
}

func (s *flightSecond) lowest() *flightEntry {
	lowest := &s.entries[0]
	for i := range s.entries {
		if s.entries[i].rank < lowest.rank {
			lowest = &s.entries[i]
		}
	}
	return lowest
}

// since appends the requests that ended at that time or later. It lets writers in after each second.
func (f *flightRecorder) since(dst []flightEntry, from int64) []flightEntry {
	for i := range f.seconds {
		f.mu.Lock()
		s := f.seconds[i]
		f.mu.Unlock()
		for _, e := range s.entries[:s.count] {
			if e.rec.end >= from {
				dst = append(dst, e)
			}
		}
	}
	return dst
}
