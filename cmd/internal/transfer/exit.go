// Package transfer copies the content of one volume to another, and compares the two. It runs in
// the pods that package migration creates. A volume is a mounted directory or a block device.
//
// The source is only read, and must not change. A copy can be killed at any point, and the next one
// keeps what is already equal.
package transfer

// These are the exit statuses of the command for ErrTooSmall, ErrNotEmpty and ErrDiffers, which
// repeating it cannot fix.
const (
	ExitTooSmall = 3
	ExitNotEmpty = 4
	ExitDiffers  = 5
)
