package volume

import (
	"fmt"
	"strings"
)

// TaskKind is a kind of work that a keeper does for an operation.
type TaskKind uint8

// The kinds of tasks. The first three are for the volume's Worker, and the others for the keeper whose
// replica leads.
const (
	NoTask       TaskKind = iota
	CloneReplica          // create the first replica from the local replica of another volume
	FollowBucket          // maintain the local copy of a standby
	PromoteCopy           // create the first replica of a standby
	VerifyRevert          // read what a revert will write
	WriteRevert           // write it
)

// Task is a keeper's work for an operation. If a volume's Task changes, the work starts over.
type Task struct {
	Kind TaskKind
	// ID is that of the revert, or of the replica group that the first replica is for.
	ID string

	// Source is the volume that CloneReplica copies. With ThroughBucket, it is uploaded as the clone's
	// first snapshot, and restored lazily.
	Source        string
	ThroughBucket bool

	// Warm means that a standby's local copy has all content.
	Warm bool
	// SeedReplica and SeedDisk name the former replica that the local copy starts from, if any.
	SeedReplica, SeedDisk string

	// Snapshot is the number of the snapshot to revert to. Time is a point in its log in RFC 3339, or
	// empty for the snapshot itself.
	Snapshot uint64
	Time     string
}

// Reverts reports whether the task is part of a revert, for which the keeper owns the volume.
func (t Task) Reverts() bool { return t.Kind == VerifyRevert || t.Kind == WriteRevert }

// Report is the outcome of a keeper's last attempt at its Task.
type Report struct {
	Done  bool
	Error string
	// Unusable means that a retry will not help, because the snapshot is missing or corrupt.
	Unusable bool
}

// NewReport returns the report of the keeper on a node. failure is nil after a success.
func NewReport(node string, failure error) Report {
	if failure == nil {
		return Report{Done: true}
	}
	return Report{Error: fmt.Sprintf("node %s: %.700s", node, strings.ReplaceAll(failure.Error(), "\n", "; "))}
}
