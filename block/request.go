package block

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/remora-storage/remora/internal/fsgroup"
)

// Op is an operation on a disk.
type Op string

// The operations that a sidecar asks for.
const (
	Format  Op = "format"
	Mount   Op = "mount" // of a disk that is mounted, it only grows
	Freeze  Op = "freeze"
	Thaw    Op = "thaw"
	Sync    Op = "sync"
	Unmount Op = "unmount"
)

const (
	opTrim  Op = "trim"
	opCheck Op = "check"
)

// Request asks for one operation.
type Request struct {
	Op     Op     `json:"op"`
	FSType string `json:"fsType,omitempty"` // of Format and Mount: ext4 or xfs
	Size   int64  `json:"size,omitempty"`   // of Format and Mount, bytes; a disk never shrinks
	Dirty  int64  `json:"dirty,omitempty"`  // of Mount: its part of DirtyLimit, bytes

	// FSGroup and FSGroupPolicy are the fsgroup.Rule that Mount applies. Both zero: none.
	FSGroup       uint32         `json:"fsGroup,omitempty"`
	FSGroupPolicy fsgroup.Policy `json:"fsGroupPolicy,omitempty"`
}

// Reason is the kind of an Error, and the reason of its event in Kubernetes.
type Reason string

// The reasons.
const (
	Failed       Reason = "DiskFailed"       // another try may succeed
	Damaged      Reason = "DiskDamaged"      // the file system needs a person
	Busy         Reason = "DiskBusy"         // of Unmount: all is written back, and it stays mounted
	NotGrown     Reason = "DiskNotGrown"     // of Mount: it is mounted, with its old size
	NoDirtyLimit Reason = "DiskNoDirtyLimit" // of Mount: it is mounted, and the kernel cannot bound its dirty pages
)

// Error is why an operation failed. It travels as JSON, from the helper to the holder and on to the sidecar.
type Error struct {
	Reason  Reason `json:"reason"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

func errorf(reason Reason, format string, args ...any) error {
	return &Error{reason, fmt.Sprintf(format, args...)}
}

// AsError gives any error its reason; nil stays nil.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[*Error](err); ok {
		return &Error{known.Reason, err.Error()}
	}
	return &Error{Failed, err.Error()}
}

// Is tells whether err has that reason.
func Is(err error, reason Reason) bool { return err != nil && AsError(err).Reason == reason }

const backingSuffix = ".disk"

// BackingDir is where FUSE is mounted for the block volume at target: beside it, under a name that no volume
// can have.
func BackingDir(target string) string {
	return filepath.Join(filepath.Dir(target), "."+filepath.Base(target)+backingSuffix)
}

// TargetOf is the reverse of BackingDir; false if dir is not such a name.
func TargetOf(dir string) (string, bool) {
	name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(dir), "."), backingSuffix)
	target := filepath.Join(filepath.Dir(dir), name)
	return target, BackingDir(target) == dir
}
