package telemetry

import (
	"sync"
	"sync/atomic"
	"time"
)

// The flight recorder of a volume keeps the FlightPerSecond slowest requests of each second for the
// last FlightWindow. It does so regardless of the sampling rule, and even if span export is
// disabled.
const (
	FlightWindow    = time.Minute
	FlightPerSecond = 5
)

// flightRecorder keeps the slowest recent requests of a volume. A request that is not among the
// slowest costs two atomic loads and no lock.
type flightRecorder struct {
	until atomic.Int64 // end of the newest one-second slot
	floor atomic.Int64 // lowest rank in the newest slot, once that slot is full

	mu sync.Mutex
	// seconds is a circular buffer. It is allocated separately so that the garbage collector does
	// not scan it for pointers.
	seconds []flightSecond
}

type flightSecond struct {
	second  int64
	count   int
	entries [FlightPerSecond]flightEntry
}

type flightEntry struct {
	rank int64
	kept bool // the request was queued for export
	rec  record
	wait wait
}

// rank orders requests in the flight recorder by duration. A failed request ranks at least as
// slowFloor, so failures are retained but a flood of them cannot displace slower requests.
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

// since appends to dst the requests that ended at or after from. It releases the lock after each
// one-second slot so that writers are not blocked for long.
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
