// Package heap tunes how often a sidecar's garbage collector runs. A sidecar has a small live heap,
// so a collection after every 50% of growth (IdlePercent) frees only a few MiB, yet scans every
// goroutine, global and span. Under load, that can take half of a replica's CPU time. A busy
// process may therefore allocate Headroom bytes between collections, and an idle process returns
// that memory to the kernel.
//
// A large heap consists mostly of file data and cached metadata, which a collection does not scan.
// It may therefore grow only by the size of what is scanned, between minPercent and IdlePercent, or
// by its headroom if that is more. The package does not limit memory use, which depends on the live data.
package heap

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// IdlePercent is the percentage by which the small heap of an idle process grows between collections.
	IdlePercent = 50
	// minPercent is the least percentage by which any heap may grow.
	minPercent = 15
	// Headroom is how many bytes a busy process may allocate between collections.
	Headroom = 16 << 20
	// A heap of at least deepQueue bytes gets only half of Headroom, to keep the peak low.
	deepQueue = 48 << 20
	// A process is busy after busyStreak consecutive collections, each within busyInterval of the
	// previous one. Startup alone does not reach that count.
	busyInterval = 250 * time.Millisecond
	busyStreak   = 4
	// idleAfter is how long a process must go without a collection to count as idle.
	idleAfter = 5 * time.Second
	// minHeap is the Go runtime's minimum heap target at 100%. The runtime scales it by the GC
	// percentage.
	minHeap = 4 << 20
)

// tuner observes the garbage collections of this process and adjusts the GC percentage.
type tuner struct {
	mu        sync.Mutex // guards the fields below
	last      time.Time  // time of the last collection
	streak    int        // consecutive collections within busyInterval of each other
	percent   int        // current GC percentage
	idleTimer *time.Timer
	busy      bool
	stopped   bool
	before    int // GC percentage to restore on stop
}

// cycle is an unreachable object whose finalizer signals the end of a GC cycle.
type cycle struct{ k *tuner }

// Tune adjusts the GC percentage until stop is called. Only one call may be active in a process.
func Tune() (stop func()) {
	k := &tuner{percent: IdlePercent}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.idleTimer = time.AfterFunc(time.Hour, k.onIdle)
	k.before = debug.SetGCPercent(IdlePercent)
	k.armFinalizer()
	return k.stop
}

func (k *tuner) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = true
	k.idleTimer.Stop()
	debug.SetGCPercent(k.before)
}

// armFinalizer arranges for collected to be called after the next collection.
func (k *tuner) armFinalizer() {
	runtime.SetFinalizer(&cycle{k}, func(c *cycle) { c.k.collected() })
}

// collected is called after each collection.
func (k *tuner) collected() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stopped {
		return
	}
	k.armFinalizer()
	now := time.Now()
	if k.streak++; now.Sub(k.last) > busyInterval {
		k.streak = 0
	}
	k.last = now
	want := percent(sizes())
	if k.busy = k.busy || k.streak >= busyStreak; k.busy {
		k.idleTimer.Reset(idleAfter)
	} else {
		want = min(want, IdlePercent)
	}
	// Ignore small increases, because the live size fluctuates and SetGCPercent briefly stops the
	// world. A process that is not busy collects rarely, and must return to IdlePercent exactly.
	if want < k.percent || want > k.percent+k.percent/4 || !k.busy && want > k.percent {
		k.set(want)
	}
}

// onIdle ends a busy period and returns free memory to the kernel. It runs after idleAfter
// without a collection.
func (k *tuner) onIdle() {
	k.mu.Lock()
	quiet := !k.stopped && k.busy
	if quiet {
		k.set(min(k.percent, IdlePercent))
		k.busy, k.streak = false, 0
	}
	k.mu.Unlock()
	if quiet {
		debug.FreeOSMemory()
	}
}

func (k *tuner) set(percent int) {
	k.percent = percent
	debug.SetGCPercent(percent)
}

// percent returns the GC percentage of a busy process.
func percent(live, scanned uint64) int {
	live = max(live, minHeap)
	headroom := uint64(Headroom)
	if live >= deepQueue {
		headroom /= 2
	}
	return int(max(100*headroom/live, min(100*scanned/live, IdlePercent), minPercent))
}

// sizes returns the number of bytes that the last collection found in use, and the number that a
// collection scans for pointers.
func sizes() (live, scanned uint64) {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 || sample[1].Value.Kind() != metrics.KindUint64 {
		return minHeap, minHeap
	}
	return sample[0].Value.Uint64(), sample[1].Value.Uint64()
}
