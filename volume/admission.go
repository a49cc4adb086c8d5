package volume

import (
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Request is something that a user or a workload wants from a volume.
type Request uint8

// The requests, which are the columns of the table.
const (
	ToMount    Request = iota // a new pod
	ToSnapshot                // a snapshot of the volume
	ToClone                   // a claim with the volume as its dataSource
	ToHandOver                // an import into another namespace
	ToRevert
	ToMove
	ToPromote
	ToDemote
	ToDiscard // a demotion that drops the replicas of a superseded volume
	endOfRequests
)

// Verdict is the outcome of a request.
type Verdict uint8

// The verdicts, from the most to the least permissive.
const (
	Admit  Verdict = iota // no other operation is in the way; the request has its own checks too
	Queue                 // the request proceeds by itself when the state ends
	Refuse                // the request has no effect, and a user must act
)

// rule is a row of the table.
type rule struct {
	state    State
	name     string // as in the manual
	verdicts [endOfRequests]Verdict
}

// table decides which requests each state admits. The manual's table is generated from it.
func table() []rule {
	const yes, wait, no = Admit, Queue, Refuse
	type row = [endOfRequests]Verdict
	return []rule{
		// The columns: mount, snapshot, clone, hand over, revert, move, promote, demote, discard.
		{Following, "becoming a standby", row{no, no, no, no, no, no, no, no, no}},
		{Standby, "a standby", row{no, no, no, no, no, no, yes, yes, yes}},
		{Promoting, "being promoted", row{wait, no, wait, wait, no, no, yes, no, no}},
		{Demoting, "being demoted", row{no, yes, no, no, no, yes, yes, yes, yes}},
		{Superseded, "superseded", row{no, no, yes, no, no, yes, no, no, yes}},
		{Cloning, "waiting for its dataSource", row{wait, wait, wait, no, no, no, no, no, no}},
		{Importing, "being imported", row{wait, wait, wait, no, no, no, no, no, no}},
		{RevertWaiting, "being reverted: Waiting", row{wait, yes, yes, wait, no, yes, yes, no, yes}},
		{RevertSaving, "being reverted: Saving", row{wait, yes, yes, wait, no, yes, yes, no, yes}},
		{RevertVerifying, "being reverted: Verifying", row{wait, wait, wait, wait, no, yes, yes, no, yes}},
		// Another revert can replace one that cannot be completed.
		{RevertWriting, "being reverted: Writing", row{wait, wait, wait, wait, yes, yes, yes, no, yes}},
		{Moving, "moving a replica", row{yes, yes, yes, yes, yes, no, yes, yes, yes}},
		{Restoring, "downloading its dataSource", row{yes, yes, yes, yes, yes, yes, yes, no, no}},
		{BeingCloned, "being cloned", row{yes, yes, yes, yes, yes, yes, yes, no, no}},
	}
}

// Decision is a verdict with its explanation. The zero value admits.
type Decision struct {
	Verdict Verdict
	Cause   State // the one state that causes the verdict
	// Why names the volume and its state. Fix is what a user can do.
	Why, Fix string
}

// Err returns nil if the request is admitted.
func (d Decision) Err() error {
	if d.Verdict == Admit {
		return nil
	}
	return errors.New(d.Why + "; fix: " + d.Fix)
}

// Admit returns the least permissive verdict of the volume's states on a request.
func (a Activity) Admit(r Request) (d Decision) {
	if a.States == 0 {
		return d
	}
	for _, rule := range table() {
		if a.Is(rule.state) && rule.verdicts[r] > d.Verdict {
			d.Verdict, d.Cause = rule.verdicts[r], rule.state
		}
	}
	if d.Verdict != Admit {
		d.Why, d.Fix = a.explain(d.Cause, r)
	}
	return d
}

// AdmitPod is Admit for a mount. The pods that a revert waits for may still restart, and take over from
// each other.
func (a Activity) AdmitPod(uid string) Decision {
	if st := &a.o.Status; a.Is(RevertWaiting) && (st.OwnerUID == uid ||
		slices.ContainsFunc(st.Clients, func(c v1alpha1.Client) bool { return c.UID == uid }) ||
		slices.ContainsFunc(st.Guests, func(g v1alpha1.Guest) bool { return g.UID == uid })) {
		a.States &^= RevertWaiting
	}
	return a.Admit(ToMount)
}

// explain returns why one state keeps a request from proceeding, and what a user can do.
func (a Activity) explain(s State, r Request) (why, fix string) {
	o, name := a.o, a.name()
	follow := "wait, and see kubectl remora status -n " + o.Namespace
	switch {
	case s&Inactive != 0:
		return a.explainSite(s, r)
	case s&Reverting != 0:
		snapshot, at := o.Status.Revert.Target()
		if s != RevertWriting && r != ToMount {
			follow += ", or cancel the revert: " + a.cancelRevert()
		}
		return fmt.Sprintf("%s is being reverted to %s (phase %s)", name, snapshot+at, o.Status.Revert.Phase), follow
	case s == Cloning:
		return fmt.Sprintf("%s does not have the data of %v yet", name, a.Origin), "wait, and see the claim's events"
	case s == Importing:
		return fmt.Sprintf("%s is importing the data of %v", name, a.Origin), "wait, and see the claim's events"
	case s == Moving:
		return fmt.Sprintf("the replica of %s on %s is still moving to %s", name, o.Status.Move.From, a.MoveTo), follow
	case s == Restoring:
		return fmt.Sprintf("%s still depends on %v", name, a.Origin), "start a pod on it, and wait for its download"
	}
	return fmt.Sprintf("claim %s is being cloned from %s", a.clone, name),
		"wait until it is bound, or delete it and retry in a minute"
}

func (a Activity) explainSite(s State, r Request) (why, fix string) {
	name, site, command := a.name(), &a.o.Status.Standby, "kubectl remora standby -n "+a.o.Namespace
	switch s {
	case Superseded:
		why = fmt.Sprintf("%s was superseded, and may have writes that site %.8s lacks", name, site.ActiveSite)
		fix = fmt.Sprintf("clone the claim to keep those writes, and then run %s demote --discard %s", command, name)
	case Standby:
		why, fix = name+" is a standby", fmt.Sprintf("to use it here, demote it at the active site, and run %s promote %s", command, name)
	default:
		why, fix = fmt.Sprintf("%s has the role %s", name, site.Role), "wait, or see "+command+" status"
	}
	switch {
	case s == Promoting:
	case r == ToSnapshot:
		why, fix = why+", so it is not active at this site", "take the snapshot at the active site"
	case r == ToRevert:
		why, fix = why+", so it is not active at this site", "revert it at the active site"
	case r == ToClone && s != Following:
		fix = fmt.Sprintf("instead of a dataSource, use the annotation %s/from: %s@latest", v1alpha1.Group, a.o.ID())
	}
	return why, fix
}

// Matrix returns the table as text, with a header row, for the manual.
func Matrix() [][]string {
	rows := [][]string{{"the volume is", "new pod", "snapshot", "clone", "hand over", "revert", "move", "promote", "demote", "discard"}}
	for _, rule := range table() {
		row := []string{rule.name}
		for _, v := range rule.verdicts {
			row = append(row, [...]string{Admit: "yes", Queue: "waits", Refuse: "**no**"}[v])
		}
		rows = append(rows, row)
	}
	return rows
}
