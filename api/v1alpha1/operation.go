package v1alpha1

import (
	"fmt"
	"strings"
)

// OperationKind is the kind of a long-running operation on a volume.
type OperationKind string

// The kinds of operations.
const (
	OperationClone   OperationKind = "Clone"   // the volume gets the data of its claim's dataSource
	OperationImport  OperationKind = "Import"  // the volume gets the data of another namespace's Volume
	OperationRestore OperationKind = "Restore" // the usable volume still reads from a snapshot
	OperationRevert  OperationKind = "Revert"
	OperationMove    OperationKind = "Move"
	OperationFollow  OperationKind = "Follow" // the volume is becoming the standby of another cluster's
	OperationPromote OperationKind = "Promote"
	OperationDemote  OperationKind = "Demote"
)

// Operation describes what a volume is doing. It is derived from the rest of the status, and no
// decision depends on it.
type Operation struct {
	// Kind is Clone, Import, Restore, Revert, Move, Follow, Promote or Demote.
	Kind OperationKind `json:"kind,omitempty"`
	// Target is the dataSource, snapshot, time or followed volume that the operation is about. For
	// a move, it names both nodes.
	Target string `json:"target,omitempty"`
	// Phase names the current step.
	Phase string `json:"phase,omitempty"`
	// Progress is the number of the current step and the number of steps, such as "2/4".
	Progress string `json:"progress,omitempty"`
	// WaitingFor is what must happen before the next step, or the error that is being retried.
	WaitingFor string `json:"waitingFor,omitempty"`
	// Cancelable is true while the operation can be canceled.
	// +optional
	Cancelable bool `json:"cancelable"`
	// Cancel is the command that cancels the operation.
	Cancel string `json:"cancel,omitempty"`
}

// String describes the operation in one line.
func (o Operation) String() string {
	cancel := "cannot be canceled"
	if o.Cancelable {
		cancel = "to cancel: " + o.Cancel
	}
	title := strings.TrimSuffix(string(o.Kind)+" ("+o.Target+")", " ()")
	return fmt.Sprintf("%s: %s, step %s; waiting for %s; %s", title, o.Phase, o.Progress, o.WaitingFor, cancel)
}
