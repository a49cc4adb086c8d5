// Package heap decides how often a sidecar's garbage collector runs. A sidecar lives in somebody else's pod and keeps little: a collector
// that runs whenever that has grown by half (Rest) finds only a few MiB, and yet must look at every goroutine, every global and every span.
// Under load this came to half of a replica's processor time. So a process that is busy may allocate Room before the next collection, and
// one that is not gives all of it back.
//
// It promises: at rest the collector is as Go's SetGCPercent(Rest) has it, and free memory is the kernel's again; under load the heap grows
// to Room beyond what lives, or half as much again as that, whichever is more. It does not bound memory: what lives does.
package heap

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// Rest is the percentage that the heap grows by between two collections of a process that is not busy.
	IdlePercent = 50
	// Room is what a busy process may allocate between two collections.
	Headroom = 16 << 20
	// soon after another is a collection of a process that is busy, and often so many one after the other: a start is none.
	busyInterval = 250 * time.Millisecond
	busyStreak   = 4
	// idle is a process that has not collected for so long.
	idleAfter = 5 * time.Second
	// least is what Go takes a small heap for: its first collection is at 4 MiB times the percentage.
	minHeap = 4 << 20
)

// keeper follows the collections of this process.
type tuner struct {
	mu        sync.Mutex // guards what follows
	last      time.Time  // collection
	streak    int        // of collections, each soon after the one before
	percent   int        // as it is set
	idleTimer *time.Timer
	stopped   bool
	before    int // percentage, when it came
}

// cycle is garbage as soon as it is made: the collector says so once in every cycle.
type cycle struct{ k *tuner }

// Keep follows the collections from here on, until stop is called. There is one at a time in a process.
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

// listen has collected called when the next collection is over.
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
	if k.streak < busyStreak && k.percent == IdlePercent {
		return
	}
	k.idleTimer.Reset(idleAfter)
	// What lives changes a little from one to the next, and to say so stops the process for a moment.
	if want := percent(live()); want < k.percent || want > k.percent+k.percent/4 {
		k.set(want)
	}
}

// idle is called when nothing was collected for a while.
func (k *tuner) onIdle() {
	k.mu.Lock()
	quiet := !k.stopped && k.percent != IdlePercent
	if quiet {
		k.set(IdlePercent)
		k.streak = 0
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

// percent is how much the heap may grow so that there is room.
func percent(live uint64) int {
	return max(IdlePercent, int(100*Headroom/max(live, minHeap)))
}

// live is how many bytes the last collection has found in use.
func live() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return minHeap
	}
	return sample[0].Value.Uint64()
}
