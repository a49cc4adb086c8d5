//go:build !linux

package telemetry

import "syscall"

// systemErrnoName knows no names. Requests are recorded only on Linux; the kubectl plugin gets their
// errors as text.
func systemErrnoName(syscall.Errno) string { return "" }
