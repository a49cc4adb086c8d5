package site

import (
	"time"

	"golang.org/x/sys/unix"
)

// Uptime is the Fence.Clock of this machine.
func Uptime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // every supported kernel has this clock
	return time.Duration(now.Nano())
}
