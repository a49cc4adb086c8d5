package telemetry

import (
	"sync"
	"sync/atomic"
	"time"
)

// The flight recorder of a volume keeps the FlightPerSecond slowest requests of each second for the
// last FlightWindow, and as many of each hour for the last FlightDay. It does so regardless of the
// sampling rule, and even if span export is disabled.
const (
	FlightWindow    = time.Minute
	FlightDay       = 24 * time.Hour
	FlightPerSecond = 5
)

// flightRecorder keeps the slowest recent requests of a volume. A request that is not among the
// slowest costs two atomic loads and no lock.
type flightRecorder struct {
	until atomic.Int64 // end of the newest one-second slot
	floor atomic.Int64 // lowest rank in the newest slot, once that slot is full

	mu sync.Mutex
	// seconds and hours are circular buffers. They are allocated separately so that the garbage collector
	// does not scan them for pointers.
	seconds, hours []flightSlot
}

type flightSlot struct {
	number  int64 // of the second or hour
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
	s, e := claimEntry(f.seconds, second, rank)
	if e == nil {
		return
	}
	*e = flightEntry{rank: rank, kept: kept, rec: io.rec}
	if io.waited {
		e.wait, e.rec.leftOut = io.wait, io.wait.leftOut
	}
	if _, ofHour := claimEntry(f.hours, io.rec.end/int64(time.Hour), rank); ofHour != nil {
		*ofHour = *e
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

// claimEntry returns a slot of a circular buffer, and the entry that a request replaces, if any.
func claimEntry(slots []flightSlot, number, rank int64) (*flightSlot, *flightEntry) {
	s := &slots[uint64(number)%uint64(len(slots))]
	if s.number != number {
		s.number, s.count = number, 0
	}
	if s.count < FlightPerSecond {
		s.count++
		return s, &s.entries[s.count-1]
	} else if e := s.lowest(); rank > e.rank {
		return s, e
	}
	return s, nil
}

func (s *flightSlot) lowest() *flightEntry {
	lowest := &s.entries[0]
	for i := range s.entries {
		if s.entries[i].rank < lowest.rank {
			lowest = &s.entries[i]
		}
	}
	return lowest
}

// since appends to dst the requests of the last period. It releases the lock after each slot so that writers
// are not blocked for long.
func (f *flightRecorder) since(dst []flightEntry, now int64, last time.Duration) []flightEntry {
	slots, from := f.seconds, now-int64(last)
	if last > FlightWindow {
		slots = f.hours
	}
	for i := range slots {
		f.mu.Lock()
		s := slots[i]
		f.mu.Unlock()
		for _, e := range s.entries[:s.count] {
			if e.rec.end >= from {
				dst = append(dst, e)
			}
		}
	}
	return dst
}
