// Package sysmon keeps the Go runtime's monitor thread, sysmon, from polling while a process serves
// I/O.
//
// The monitor polls every 20 microseconds, and backs off to 10 ms only after some milliseconds
// without an event. A storage server constantly causes both events that end the backoff:
//
//   - The monitor parks when all scheduler Ps are idle, and the next system call wakes it. A
//     follower is idle between any two commits. A Damper prevents this.
//   - The monitor takes the P of a goroutine that has not passed through the scheduler for 10 ms. A
//     loop of blocking system calls never passes through it. A Yielder prevents this.
//
// Each poll is a timer interrupt and a context switch, which often preempts a thread that an
// application is waiting for. Both types affect only speed, so a runtime that works differently is
// still used correctly.
package sysmon

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// interval is the time between two passes through the scheduler. It is below the 10 ms after
	// which the monitor intervenes. At less than one event per interval, a Damper would cause more
	// wake-ups than it saves.
	interval = 7 * time.Millisecond
	// window is the number of intervals over which a Damper measures the rate of events.
	window = 16
)

// Damper keeps one P in a sleeping system call while the process is busy. GOMAXPROCS must leave a P
// to spare for that. The Damper of an idle process uses no CPU time.
type Damper struct {
	events atomic.Int64 // calls of Busy since the rate was last measured
	enough chan struct{}
	sleep  func() // holds the P for one interval
}

// NewDamper returns a Damper that does nothing until Run is called.
func NewDamper() *Damper { return &Damper{enough: make(chan struct{}, 1), sleep: nanosleep} }

func nanosleep() {
	duration := unix.NsecToTimespec(int64(interval))
	_ = unix.Nanosleep(&duration, nil) // a signal only shortens the interval
}

// Busy reports an event that ends an idle period of the process. It never blocks.
func (d *Damper) Busy() {
	if d.events.Add(1) != window {
		return
	}
	select {
	case d.enough <- struct{}{}:
	default:
	}
}

// Run holds a P for one window after each window's worth of events, unless they were too far apart.
// It returns when ctx ends.
func (d *Damper) Run(ctx context.Context) {
	for since := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-d.enough:
		}
		events, elapsed := d.events.Swap(0), time.Since(since)
		since = since.Add(elapsed)
		if elapsed > time.Duration(events)*interval {
			continue
		}
		for n := 0; n < window && ctx.Err() == nil; n++ {
			d.sleep()
			runtime.Gosched()
		}
	}
}

// Yielder belongs to one goroutine that loops over blocking system calls. Its zero value is ready
// to use.
type Yielder struct{ last time.Time }

// Yield passes through the scheduler if the goroutine has not done so recently. Call it where no
// request waits for the goroutine.
func (y *Yielder) Yield() {
	if time.Since(y.last) >= interval {
		y.last = time.Now()
		runtime.Gosched()
	}
}
