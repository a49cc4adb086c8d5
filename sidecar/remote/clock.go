package remote

import (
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
	return func() time.Duration {
		var ts unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // every supported kernel has this clock
		return time.Duration(ts.Nano())
	}
}
