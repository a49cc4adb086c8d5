package telemetry

import (
	"math"
	"sync"
	"time"
)

const (
	// stallCheckThreshold is the request duration from which CPU stalls are checked.
	stallCheckThreshold = int64(20 * time.Millisecond)
	// watchFor is how long the stall timer keeps running after a slow request.
	watchFor   = int64(2 * time.Second)
	probeEvery = 5 * time.Millisecond
	// minStall is the timer delay that is taken as evidence of CPU starvation.
	minStall = int64(3 * time.Millisecond)
)

// stallWatch detects stalls: periods in which the process could not run because the node was busy
// or the container was throttled or frozen. A stall shows up as a timer that fires late. Without
// stall detection, that time would be attributed to the disk or peer that a request was waiting
// for. The timer runs only while requests are slow (docs/decisions/0035).
type stallWatch struct {
	now func() int64

	mu     sync.Mutex
	timer  *time.Timer
	due    int64         // when the timer should fire; 0 if it is stopped
	until  int64         // when the timer stops rearming
	stalls [256]interval // circular buffer
	count  int
	total  int64
}

// wakeups is roughly how many times a request needs to be scheduled on a CPU. At most that many
// stalls can have delayed a request, which was waiting for something else during any others.
//
// In a process that is stalled for starvedPercent of the time, requests also queue behind each
// other's commits, so up to starvedWakeups stalls count.
const (
	wakeups        = 3
	starvedWakeups = 24
	starvedPercent = 80
)

// during returns the total stall time within a request and the longest stalls, longest first. It
// also starts the timer or extends its run time.
func (w *stallWatch) during(request interval) (sum int64, longest [starvedWakeups]interval) {
	w.mu.Lock()
	defer w.mu.Unlock()
	add := func(stall interval) {
		stall = stall.within(request)
		sum += stall.length()
		for i := range longest {
			if stall.length() > longest[i].length() {
				longest[i], stall = stall, longest[i]
			}
		}
	}
	for n := w.count - 1; n >= max(w.count-len(w.stalls), 0) && w.stalls[n%len(w.stalls)].end > request.start; n-- {
		add(w.stalls[n%len(w.stalls)])
	}
	if w.until = request.end + watchFor; w.due == 0 {
		w.arm(w.now())
		// A stall has just ended, and the request was scheduled before the overdue timer.
	} else if request.end-w.due >= minStall {
		add(interval{w.due, request.end})
	}
	return sum, longest
}

func (w *stallWatch) arm(now int64) {
	w.due = now + int64(probeEvery)
	if w.timer == nil {
		w.timer = time.AfterFunc(probeEvery, w.probe)
	} else {
		w.timer.Reset(probeEvery)
	}
}

func (w *stallWatch) probe() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	if stall := (interval{w.due, now}); stall.length() >= minStall {
		w.stalls[w.count%len(w.stalls)] = stall
		w.count++
		w.total += stall.length()
	}
	if w.due = 0; now < w.until {
		w.arm(now)
	}
}

// stalled returns the total duration of all detected stalls.
func (w *stallWatch) stalled() time.Duration {
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Duration(w.total)
}

// attributeStalls sets the cause of a slow request to CPU if stalls delayed it for most of its
// duration.
func (io *IO) attributeStalls(w *stallWatch) {
	rec := &io.rec
	sum, longest := w.during(interval{rec.start, rec.end})
	rec.stalled = uint32(min(sum/1e6, math.MaxUint32))
	counted := longest[:wakeups]
	if 100*sum >= starvedPercent*(rec.end-rec.start) {
		counted = longest[:]
	}
	var heldUp int64
	for _, stall := range counted {
		heldUp += stall.length()
	}
	if 2*heldUp > rec.end-rec.start {
		rec.cause = causeCPU
		io.Stage(StageStall, longest[0].start, longest[0].end)
	}
}
