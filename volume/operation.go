package volume

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Operation describes the volume's operation for users. If there are several, it describes the one that
// limits the volume most. It returns zero if there is none.
func (a Activity) Operation() v1alpha1.Operation {
	switch {
	case a.Is(Following | Promoting | Demoting):
		return a.siteOperation()
	case a.Is(Cloning | Importing):
		return a.sourceOperation()
	case a.Is(Reverting):
		return a.revertOperation()
	case a.Is(Moving):
		return a.moveOperation()
	case !a.Is(Standby) && !a.o.Spec.ReadOnly && a.ReadsSnapshot():
		return a.restoreOperation()
	}
	return v1alpha1.Operation{}
}

// ShowOperation updates status.operation. Store calls it, so only other changes of the status need to.
func ShowOperation(o *v1alpha1.VolumeObject) { o.Status.Operation = ActivityOf(o).Operation() }

// step is a phase of an operation, and what ends it.
type step struct{ phase, waitingFor string }

// atStep returns an operation in the given one of its steps. cancel is empty if it cannot be canceled.
func atStep(kind v1alpha1.OperationKind, target, cancel string, current int, steps ...step) v1alpha1.Operation {
	return v1alpha1.Operation{Kind: kind, Target: target, Cancelable: cancel != "", Cancel: cancel,
		Phase: steps[current].phase, WaitingFor: steps[current].waitingFor, Progress: fmt.Sprintf("%d/%d", current+1, len(steps))}
}

// withMessage lets the controller's message, which is more specific, say what an operation waits for.
func withMessage(op v1alpha1.Operation, message string) v1alpha1.Operation {
	if rest, ok := strings.CutPrefix(message, "waiting for "); ok {
		op.WaitingFor = rest
	} else if message != "" {
		op.WaitingFor += " (" + message + ")"
	}
	return op
}

// completed returns the number of leading conditions that hold.
func completed(conditions ...bool) int { return slices.Index(append(conditions, false), false) }

func (a Activity) siteOperation() (op v1alpha1.Operation) {
	s := &a.o.Status.Standby
	switch {
	case a.Is(Following):
		op = atStep(v1alpha1.OperationFollow, s.Of, a.deleteClaim(), 0, step{"Resolving", "the volume's ID and key from the bucket"})
	case a.Is(Promoting):
		op = atStep(v1alpha1.OperationPromote, "", "", completed(s.Keeper.Promote),
			step{"Fencing", "the bucket to name this site"}, step{"Restoring", "a keeper to create the first replica"})
	case s.FinalSnapshot == "":
		op = atStep(v1alpha1.OperationDemote, "", "", 0, step{"Releasing", "the bucket to record the release"})
	default:
		cancel := fmt.Sprintf("kubectl remora standby -n %s promote %s", a.o.Namespace, a.name())
		op = atStep(v1alpha1.OperationDemote, "", cancel, 0, step{"Saving", "the final snapshot"})
	}
	return withMessage(op, s.Message)
}

func (a Activity) sourceOperation() v1alpha1.Operation {
	kind, cancel := v1alpha1.OperationClone, a.deleteClaim()
	if a.Is(Importing) {
		kind, cancel = v1alpha1.OperationImport, ""
	}
	resolving := step{"Resolving", "the source to be ready; failures are events of the claim"}
	if a.Origin.Local {
		return atStep(kind, a.Origin.String(), cancel, completed(a.Worker != ""),
			resolving, step{"Copying", "the keeper on node " + a.Worker + " to copy its replica"})
	}
	chosen := a.Origin.Volume != ""
	return atStep(kind, a.Origin.String(), cancel, completed(chosen || a.o.Status.Source.Class != "", chosen),
		resolving, step{"Saving", "a snapshot of the source"}, step{"Pinning", "the bucket to pin the snapshot"})
}

func (a Activity) restoreOperation() v1alpha1.Operation {
	target := restoreTarget(a.o)
	if a.Is(Restoring) {
		target = a.Origin.String()
	}
	return atStep(v1alpha1.OperationRestore, target, "", completed(a.o.Status.Phase == v1alpha1.VolumeReady),
		step{"Waiting", "the first pod to mount the volume"}, step{"Downloading", "every replica to download the content"})
}

func (a Activity) revertOperation() v1alpha1.Operation {
	s, cancel := &a.o.Status.Revert, ""
	if !a.Is(RevertWriting) {
		cancel = a.cancelRevert()
	}
	snapshot, at := s.Target()
	op := atStep(v1alpha1.OperationRevert, snapshot+at, cancel,
		completed(!a.Is(RevertWaiting), !a.Is(RevertSaving), !a.Is(RevertVerifying)),
		step{string(v1alpha1.RevertWaiting), "the pods to end"},
		step{string(v1alpha1.RevertSaving), "the safety snapshot"},
		step{string(v1alpha1.RevertVerifying), "keepers to read the snapshot"},
		step{string(v1alpha1.RevertWriting), "keepers to write the difference"})
	return withMessage(op, cmp.Or(s.Message, s.Keeper.Error))
}

func (a Activity) moveOperation() v1alpha1.Operation {
	from, to := a.o.Status.Move.From, strings.TrimSuffix(a.MoveTo+":"+a.MoveToDisk, ":")
	var next *v1alpha1.Member
	if v := new(a.o.Volume()); from == a.MoveTo {
		_, next = DiskChange(v, from)
	} else if i := slices.IndexFunc(v.Members, func(m v1alpha1.Member) bool { return m.Node == a.MoveTo && !m.Lost }); i >= 0 {
		next = &v.Members[i]
	}
	return atStep(v1alpha1.OperationMove, from+" to "+to, "", completed(next != nil, next != nil && next.Votes()),
		step{"Creating", "the keeper on node " + a.MoveTo + " to create a replica"},
		step{"Rebuilding", "the new replica to catch up"},
		step{"Removing", "the old replica to leave the group"})
}

func (a Activity) deleteClaim() string {
	return fmt.Sprintf("kubectl -n %s delete pvc %s", a.o.Namespace, a.o.Spec.Claim)
}

func (a Activity) cancelRevert() string {
	return fmt.Sprintf("kubectl remora snapshot revert --cancel %s -n %s", a.name(), a.o.Namespace)
}
