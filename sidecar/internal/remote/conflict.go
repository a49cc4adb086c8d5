package remote

import (
	"fmt"
	"maps"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// ConflictKind is what the owner has refused because of another client (uses.go).
type ConflictKind uint8

// The kinds of conflicts.
const (
	ConflictOpen      ConflictKind = iota + 1 // a mappable handle, although no client is known to map the file
	ConflictMap                               // a mappable handle of a mapped file
	ConflictWrite                             // a change of a mapped file
	ConflictWriteback                         // a writeback to an overwritten file
	ConflictRunning                           // a change of a running file
	ConflictDirectory                         // a lock on a directory
)

// String returns the value of the metric's label.
func (c ConflictKind) String() string {
	return [...]string{"none", "open", "map", "write", "writeback", "running", "directory"}[c]
}

func (c ConflictKind) errno() syscall.Errno {
	if c == ConflictRunning {
		return syscall.ETXTBSY
	}
	return syscall.EBUSY
}

// awaitsExit reports whether the obstacle may end without a close, and is worth a delay.
func (c ConflictKind) awaitsExit() bool { return c != ConflictOpen && c != ConflictWriteback }

// Conflict describes a refusal for users.
type Conflict struct {
	Kind       ConflictKind
	Ino        meta.Ino
	Pod, Other string // the name of the refused pod, and that of the pod that has caused it
}

// Harmless reports whether no call has failed, unless the application maps the file.
func (c Conflict) Harmless() bool { return c.Kind == ConflictOpen }

// String returns the cause and the fix. It names no file, because events are more widely readable than the volume.
func (c Conflict) String() string {
	const sameNode = "use the file from one pod only, or run all its users on one node with a ReadWriteOnce claim"
	const noMaps = "turn off the application's memory maps (SQLite: PRAGMA journal_mode=DELETE), or " + sameNode
	cause, fix := "", noMaps
	switch c.Kind {
	case ConflictOpen:
		cause = "pod %[1]s can read and write inode %[3]d, but a shared memory map of it would fail with ENODEV, " +
			"because pod %[2]s has opened it for writing too"
		fix = "none is needed unless the application fails; then " + noMaps
	case ConflictMap:
		cause = "pod %[1]s cannot map inode %[3]d (ENODEV) or write to it (EBUSY), because pod %[2]s writes to it " +
			"through a shared memory map"
	case ConflictWrite:
		cause = "pod %[1]s cannot write to inode %[3]d (EBUSY), because pod %[2]s writes to it through a shared memory map"
	case ConflictWriteback:
		cause = "pod %[1]s cannot save its shared memory map of inode %[3]d (EBUSY, SIGBUS), because that could undo " +
			"what pod %[2]s has written to the file since it was opened"
	case ConflictRunning:
		cause = "pod %[1]s cannot write to inode %[3]d (ETXTBSY), because pod %[2]s is executing it"
		fix = "write a new file, and rename it over the old one"
	case ConflictDirectory:
		cause = "pod %[1]s cannot write (EBUSY) while it has a lock on the directory with inode %[3]d, because pod %[2]s " +
			"has locked that too, and Linux does not share locks on directories between nodes"
		fix = "run one pod at a time (Deployment strategy Recreate), or lock a file instead"
	}
	return fmt.Sprintf(cause+"; find the path with: find MOUNT -inum %[3]d; fix: %[4]s", c.Pod, c.Other, c.Ino, fix)
}

const (
	// conflictEvery is how often one kind of conflict between two pods is reported.
	conflictEvery = 5 * time.Minute
	// maxConflicts limits the reports in that time.
	maxConflicts = 32
)

// conflictReports limits the rate of reports.
type conflictReports struct {
	mu   sync.Mutex
	last map[Conflict]time.Duration // without the inode
}

func (r *conflictReports) due(c Conflict, now time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.last, func(_ Conflict, at time.Duration) bool { return now > at+conflictEvery })
	limit := maxConflicts
	if c.Ino = 0; c.Harmless() { // they must leave space for the others
		limit /= 4
	}
	if _, recent := r.last[c]; recent || len(r.last) >= limit {
		return false
	}
	r.last[c] = now
	return true
}

func (k *call) reportConflict(ino meta.Ino, o *obstacle) {
	s := k.c.s
	s.cfg.Metrics.conflicts.WithLabelValues(o.conflict.String()).Inc()
	c := Conflict{Kind: o.conflict, Ino: ino, Pod: s.podName(k.c.pod), Other: s.podName(o.Client.Pod)}
	if o.Use == cachefs.UseOverwritten {
		c.Other = "(unknown)"
		if writer := s.changes.otherWriter(ino, o.Client); writer != nil {
			c.Other = s.podName(writer.Pod)
		}
	}
	if s.cfg.Conflict != nil && s.conflicts.due(c, s.now()) {
		s.cfg.Conflict(c)
	}
}
