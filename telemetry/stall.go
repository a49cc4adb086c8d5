package telemetry

import (
	"math"
	"sync"
	"time"
)

const (
	stallCheckThreshold = int64(20 * time.Millisecond) // to a request that took so long
	watchFor            = int64(2 * time.Second)       // after such a request
	probeEvery          = 5 * time.Millisecond
	minStall            = int64(3 * time.Millisecond) // a timer is later than this only for lack of a processor
)

// stallWatch finds the times in which the process could not run: its timer is late then, whether the node is
// busy, the container has used up its limit, or it is frozen. Without that, such a time would be blamed on
// the disk or peer that a request was waiting for. The timer runs only while requests are slow
// (docs/decisions/0035).
type stallWatch struct {
	now func() int64

	mu     sync.Mutex
	timer  *time.Timer
	due    int64         // of the timer; 0: it does not run
	until  int64         // when it stops
	stalls [256]interval // circular
	count  int
	total  int64
}

// wakeups is about how often a request needs a processor. More stalls than that cannot have held it up: it was
// waiting for something else during the others.
const wakeups = 3

// during returns how much of a request's time was a stall, and the longest ones in order. It keeps the watch
// going.
func (w *stallWatch) during(request interval) (sum int64, longest [wakeups]interval) {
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
	for _, stall := range w.stalls[:min(w.count, len(w.stalls))] {
		add(stall)
	}
	if w.until = request.end + watchFor; w.due == 0 {
		w.arm(w.now())
	} else if request.end-w.due >= minStall { // the request got a processor before the timer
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

// stalled is the time of all stalls that were seen.
func (w *stallWatch) stalled() time.Duration {
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Duration(w.total)
}

// blameStalls gives a slow request the cause cpu if stalls held it up for most of its time.
func (io *IO) attributeStalls(w *stallWatch) {
	rec := &io.rec
	sum, longest := w.during(interval{rec.start, rec.end})
	rec.stalled = uint32(min(sum/1e6, math.MaxUint32))
	var heldUp int64
	for _, stall := range longest {
		heldUp += stall.length()
	}
	if 2*heldUp > rec.end-rec.start {
		rec.cause = causeCPU
		io.Stage(StageStall, longest[0].start, longest[0].end)
	}
}
