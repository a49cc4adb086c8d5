package remote

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Clock returns the time since an arbitrary start. It must run while the process is stopped.
type Clock func() time.Duration

// orBootTime replaces a nil Clock with one that, unlike Go's, also runs while the machine is suspended.
func (c Clock) orBootTime() Clock {
	if c != nil {
		return c
	}
	return new(bootClock).now
}

// bootClock reads CLOCK_BOOTTIME. That is a system call, so it extrapolates from its last reading for as long as the
// wall clock, which also counts a suspension, keeps pace with the monotonic clock.
type bootClock struct{ last atomic.Pointer[bootReading] }

type bootReading struct {
	at        time.Time
	sinceBoot time.Duration
}

func (c *bootClock) now() time.Duration {
	now := time.Now()
	if last := c.last.Load(); last != nil {
		elapsed := now.Sub(last.at)
		if wall := time.Duration(now.UnixNano() - last.at.UnixNano()); (wall - elapsed).Abs() < time.Millisecond {
			return last.sinceBoot + elapsed
		}
	}
	for ; ; now = time.Now() {
		var ts unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // every supported kernel has this clock
		if time.Since(now) < time.Millisecond {         // otherwise the two readings do not belong together
			c.last.Store(&bootReading{now, time.Duration(ts.Nano())})
			return time.Duration(ts.Nano())
		}
	}
}
