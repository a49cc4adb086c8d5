package telemetry

import (
	"syscall"
)

// Op is a FUSE operation that Remora serves. Its String value is used for the "op" attribute and
// label, and, prefixed with "fuse.", as the span name. The numeric values are never stored or sent.
type Op uint8

// The operations, mostly in the order of their opcodes in linux/fuse.h.
const (
	OpOther Op = iota // any operation not listed here
	OpLookup
	OpForget
	OpGetattr
	OpSetattr
	OpReadlink
	OpSymlink
	OpMknod
	OpMkdir
	OpUnlink
	OpRmdir
	OpRename
	OpLink
	OpOpen
	OpRead
	OpWrite
	OpStatfs
	OpRelease
	OpFsync
	OpSetxattr
	OpGetxattr
	OpListxattr
	OpRemovexattr
	OpFlush
	OpInit
	OpOpendir
	OpReaddir
	OpReleasedir
	OpFsyncdir
	OpGetlk
	OpSetlk
	OpAccess
	OpCreate
	OpInterrupt
	OpBmap
	OpDestroy
	OpIoctl
	OpPoll
	OpFallocate
	OpReaddirplus
	OpLseek
	OpCopyFileRange
	OpSyncfs
	OpTmpfile
	OpStatx
	OpResend
	numOps
)

var opNames = [numOps]string{
	OpOther: "other", OpLookup: "lookup", OpForget: "forget", OpGetattr: "getattr", OpSetattr: "setattr",
	OpReadlink: "readlink", OpSymlink: "symlink", OpMknod: "mknod", OpMkdir: "mkdir", OpUnlink: "unlink",
	OpRmdir: "rmdir", OpRename: "rename", OpLink: "link", OpOpen: "open", OpRead: "read", OpWrite: "write",
	OpStatfs: "statfs", OpRelease: "release", OpFsync: "fsync", OpSetxattr: "setxattr", OpGetxattr: "getxattr",
	OpListxattr: "listxattr", OpRemovexattr: "removexattr", OpFlush: "flush", OpInit: "init", OpOpendir: "opendir",
	OpReaddir: "readdir", OpReleasedir: "releasedir", OpFsyncdir: "fsyncdir", OpGetlk: "getlk", OpSetlk: "setlk",
	OpAccess: "access", OpCreate: "create", OpInterrupt: "interrupt", OpBmap: "bmap", OpDestroy: "destroy",
	OpIoctl: "ioctl", OpPoll: "poll", OpFallocate: "fallocate", OpReaddirplus: "readdirplus", OpLseek: "lseek",
	OpCopyFileRange: "copy_file_range", OpSyncfs: "syncfs", OpTmpfile: "tmpfile", OpStatx: "statx",
	OpResend: "resend",
}

var opSpanNames = func() (names [numOps]string) {
	for op := range names {
		names[op] = "fuse." + opNames[op]
	}
	return names
}()

// String returns the operation's name in spans and metrics, such as "write" or "copy_file_range".
func (o Op) String() string { return opNames[o.valid()] }

func (o Op) valid() Op {
	if o >= numOps {
		return OpOther
	}
	return o
}

// moves reports whether a successful request of this kind transfers the bytes in its range.
func (o Op) moves() bool { return o == OpRead || o == OpWrite || o == OpCopyFileRange }

// expected reports whether errno is a normal result of the operation, such as a missing file, an
// unset attribute or the end of the data. Such a result is counted under its errno, but its span
// has no error status and sampling does not treat it as a failure. ENOSYS and EOPNOTSUPP are how a
// FUSE server reports an unsupported operation to the kernel.
func expected(op Op, errno syscall.Errno) bool {
	switch errno {
	case 0, syscall.ENOSYS, syscall.EOPNOTSUPP:
		return true
	case syscall.ENOENT:
		return op == OpLookup
	case syscall.ENODATA:
		return op == OpGetxattr || op == OpRemovexattr
	case syscall.ERANGE: // the caller retries with a larger buffer
		return op == OpGetxattr || op == OpListxattr
	case syscall.EACCES:
		return op == OpAccess
	case syscall.ENXIO: // no data or hole after the offset
		return op == OpLseek
	case syscall.EEXIST: // O_EXCL and mkdir -p
		return op == OpCreate || op == OpMkdir
	case syscall.ENOTTY: // isatty(3)
		return op == OpIoctl
	}
	return false
}

// maxErrno is above the largest errno of Linux (133, EHWPOISON).
const maxErrno = 134

// errnoNames maps errnos to names such as "EIO". Index 0 and unassigned errnos map to "_OTHER", as
// in the OpenTelemetry semantic conventions.
var errnoNames = func() (names [maxErrno]string) {
	for i := range names {
		names[i] = "_OTHER"
		if n := systemErrnoName(syscall.Errno(i)); i > 0 && n != "" {
			names[i] = n
		}
	}
	return names
}()

func errnoName(errno int32) string {
	if errno <= 0 || errno >= maxErrno {
		return errnoNames[0]
	}
	return errnoNames[errno]
}

// Stage is a phase of a request. It is exported as a child span whose name is the Stage's String
// value.
type Stage uint8

// The stages of a request.
const (
	StageOther    Stage = iota
	StageQueue          // waiting for log space or for other writes before starting
	StageOverlay        // building the log record
	StageJournal        // unsynced journal write; under a peer's span, that peer's journal sync
	StageCommit         // waiting for the group commit to accept the record
	StageFetch          // fetching blocks that are missing on this node
	StageDisk           // reading data from the local store
	StageStall          // the longest period of CPU starvation
	StageThrottle       // delayed by flow control for a lagging follower
	StageLimit          // delayed by the volume's I/O limits
	StageShare          // delayed by the tenant's fair share of a saturated disk
	StageRemote         // waiting for the keeper that owns a shared volume
	StageRecall         // waiting for a client of a shared volume to drop what it has cached
	numStages
)

var stageNames = [numStages]string{
	StageOther: "other", StageQueue: "queue", StageOverlay: "overlay", StageJournal: "journal", StageCommit: "commit", StageFetch: "fetch",
	StageDisk: "disk", StageStall: "cpu_stall", StageThrottle: "throttle", StageLimit: "limit", StageShare: "fair_share",
	StageRemote: "remote", StageRecall: "recall",
}

// String returns the name of the child span, such as "journal".
func (s Stage) String() string {
	if s >= numStages {
		s = StageOther
	}
	return stageNames[s]
}
