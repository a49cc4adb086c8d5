package v1alpha1

import (
	"slices"
	"strings"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Summary is what `kubectl get volumes` prints. No decision depends on it.
type Summary struct {
	// Size is spec.size as a quantity, such as 8Gi.
	Size string `json:"size,omitempty"`
	// State is Pending, Ready, Degraded (it works with fewer replicas than wanted), Unavailable (no
	// quorum is confirmed, or writes are blocked), Reverting, Terminating, Deleted, or standby.role
	// unless that is Active. Unlike the phase, it follows the replicas' health.
	State State `json:"state,omitempty"`
	// Pod is the pod that uses the volume. Unlike ownerPod, it is cleared a few seconds after that
	// pod has ended. With sharing "cluster", it is the first client and the number of others, as in
	// "web-0,+2".
	Pod string `json:"pod,omitempty"`
	// Node is the node of Pod. With sharing "cluster", it is the node of the keeper that owns the
	// volume.
	Node string `json:"node,omitempty"`
	// Nodes lists the nodes that have a replica or the witness, separated by commas.
	Nodes string `json:"nodes,omitempty"`
}

// State is the overall health of a volume.
type State string

// Volume health states.
const (
	StatePending     State = "Pending"
	StateReady       State = "Ready"
	StateDegraded    State = "Degraded"
	StateUnavailable State = "Unavailable"
	StateReverting   State = "Reverting"
	StateTerminating State = "Terminating"
	StateDeleted     State = "Deleted"
)

// State derives the volume's health from its phase, conditions and replica count.
func (o *VolumeObject) State() State {
	st := &o.Status
	inSync, wanted, _ := strings.Cut(st.Copies, "/")
	switch {
	case o.DeletionTimestamp != nil:
		return StateTerminating
	case st.Phase == VolumeDeleted:
		return StateDeleted
	case st.Standby.Inactive():
		return State(st.Standby.Role)
	case o.Spec.ReadOnly && o.Spec.From != "":
		return StateReady
	case st.Phase != VolumeReady:
		return StatePending
	case inSync == "0" && !st.Cold.Bound() || apimeta.IsStatusConditionFalse(st.Conditions, ConditionReady):
		return StateUnavailable
	case st.Revert.Active():
		return StateReverting
	case inSync != wanted || apimeta.IsStatusConditionFalse(st.Conditions, ConditionCopies):
		return StateDegraded
	}
	return StateReady
}

// summarize updates the fields of the summary that follow from the object itself.
func (o *VolumeObject) summarize() {
	var nodes []string
	for _, m := range o.Status.Members {
		if !m.Lost {
			nodes = append(nodes, m.Node)
		}
	}
	slices.Sort(nodes)
	s := &o.Status.Summary
	s.Size, s.State, s.Nodes = FormatSize(o.Spec.Size), o.State(), strings.Join(slices.Compact(nodes), ",")
}

// FormatSize returns the shortest exact quantity for a number of bytes, such as 8Gi or 10G.
func FormatSize(bytes int64) string {
	binary := resource.NewQuantity(bytes, resource.BinarySI).String()
	if decimal := resource.NewQuantity(bytes, resource.DecimalSI).String(); len(decimal) < len(binary) {
		return decimal
	}
	return binary
}
