package telemetry

import "golang.org/x/sys/unix"

var systemErrnoName = unix.ErrnoName
