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

// These are the operations that a sidecar can request.
const (
	Format  Op = "format"
	Mount   Op = "mount" // only grows a disk that is already mounted
	Freeze  Op = "freeze"
	Thaw    Op = "thaw"
	Sync    Op = "sync"
	Unmount Op = "unmount"
)

const (
	opAttach Op = "attach"
	opTrim   Op = "trim"
	opCheck  Op = "check"

	opWriteBack Op = "write-back"
	opClean     Op = "clean"
)

// Request describes one operation on a disk.
type Request struct {
	Op     Op     `json:"op"`
	FSType string `json:"fsType,omitempty"` // for Format and Mount: ext4 or xfs
	Size   int64  `json:"size,omitempty"`   // for Format and Mount, in bytes; a disk never shrinks
	Dirty  int64  `json:"dirty,omitempty"`  // for Mount: this disk's share of DirtyLimit, in bytes

	// FSGroup and FSGroupPolicy form the fsgroup.Rule that Mount applies. If both are zero, no rule
	// is applied.
	FSGroup       uint32         `json:"fsGroup,omitempty"`
	FSGroupPolicy fsgroup.Policy `json:"fsGroupPolicy,omitempty"`
}

// Reason classifies an Error. It is also the reason of the corresponding Kubernetes event.
type Reason string

// These are the possible reasons of an Error.
const (
	Failed       Reason = "DiskFailed"       // a retry may succeed
	Damaged      Reason = "DiskDamaged"      // the file system needs manual repair
	Busy         Reason = "DiskBusy"         // Unmount wrote all data back, but the disk stays mounted
	NotGrown     Reason = "DiskNotGrown"     // Mount succeeded, but the disk keeps its old size
	NoDirtyLimit Reason = "DiskNoDirtyLimit" // Mount succeeded, but dirty pages cannot be limited
)

// Error describes a failed operation. It is passed as JSON from the helper to the holder and on to
// the sidecar.
type Error struct {
	Reason  Reason `json:"reason"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

func errorf(reason Reason, format string, args ...any) error {
	return &Error{reason, fmt.Sprintf(format, args...)}
}

// AsError converts err to an *Error, with the reason Failed unless err wraps an *Error. It returns
// nil for nil.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[*Error](err); ok {
		return &Error{known.Reason, err.Error()}
	}
	return &Error{Failed, err.Error()}
}

// Is reports whether err has the given reason.
func Is(err error, reason Reason) bool { return err != nil && AsError(err).Reason == reason }

const backingSuffix = ".disk"

// BackingDir returns the FUSE mount point of the block volume at target. It is a sibling of target,
// with a name that no volume can have.
func BackingDir(target string) string {
	return filepath.Join(filepath.Dir(target), "."+filepath.Base(target)+backingSuffix)
}

// TargetOf is the inverse of BackingDir. It returns false if dir is not a backing directory.
func TargetOf(dir string) (string, bool) {
	name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(dir), "."), backingSuffix)
	target := filepath.Join(filepath.Dir(dir), name)
	return target, BackingDir(target) == dir
}
