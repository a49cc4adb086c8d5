package journal

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/remora-storage/remora/disk"
)

// ErrNoSpace means that the disk or quota has no free space for the next segment or, on a
// copy-on-write file system, for a frame. Nothing was added to the log and the journal remains
// usable: the call may be retried after Release or after space was freed.
var ErrNoSpace = errors.New("journal: no space on the disk")

// ErrClosed is returned by calls on a closed journal.
var ErrClosed = errors.New("journal: closed")

// FailedError describes the first failed write or sync of a journal. The failure is permanent, and
// every later call returns the same *FailedError. After a failed fsync the disk contents are
// unknown, and a second fsync may report success although the data is lost.
type FailedError struct {
	Op   string // the failed operation: "append", "sync", "prepare", "release", ...
	File string
	Err  error
}

func (e *FailedError) Error() string {
	return fmt.Sprintf("journal: %s %s: %v; the journal is stopped", e.Op, e.File, e.Err)
}

// Unwrap returns the cause, but EIO for a full disk, because callers retry ENOSPC.
func (e *FailedError) Unwrap() error {
	if disk.IsNoSpace(e.Err) {
		return syscall.EIO
	}
	return e.Err
}

// DamageError reports corruption: bytes that are known to have been synced fail verification. The
// affected replicas must no longer vote or serve data.
type DamageError struct {
	File      string
	Offset    int64  // offset in File
	LSN       LSN    // position of the first invalid frame or segment header
	SyncedEnd LSN    // highest sync mark found; greater than LSN
	Reason    string // what is wrong with the bytes at Offset
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("journal: %s is corrupt at offset %d (LSN %d): %s, but the log was synced up to LSN %d; "+
		"this replica cannot be trusted: rebuild it from its peers", e.File, e.Offset, e.LSN, e.Reason, e.SyncedEnd)
}

// MismatchError reports a file that has valid checksums but belongs to another journal or was
// written by a newer version.
type MismatchError struct {
	File     string
	What     string // "disk ID", "segment bytes", "segment version", "frame kind", ...
	Found    string
	Expected string
	Fix      string
}

func (e *MismatchError) Error() string {
	return fmt.Sprintf("journal: %s: %s is %s, expected %s: %s", e.File, e.What, e.Found, e.Expected, e.Fix)
}

const reservedNotZero = "reserved bytes are not zero"

// BodyError reports a frame body that is not valid for its kind.
type BodyError struct {
	Kind   Kind
	Length int
	Reason string
}

func (e *BodyError) Error() string {
	return fmt.Sprintf("journal: %s body of %d bytes: %s", e.Kind, e.Length, e.Reason)
}
