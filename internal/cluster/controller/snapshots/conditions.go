package snapshots

import (
	"cmp"
	"slices"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// setReady derives the condition Ready and the observed generation of a Snapshot from its status.
func setReady(o *v1alpha1.Snapshot) {
	ready := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, ObservedGeneration: o.Generation,
		Reason: string(cmp.Or(o.Status.Phase, v1alpha1.SnapshotPending)), Message: o.Status.Message}
	if o.Status.Phase == v1alpha1.SnapshotStored {
		ready.Status = metav1.ConditionTrue
	}
	o.Status.ObservedGeneration = o.Generation
	apimeta.SetStatusCondition(&o.Status.Conditions, ready)
}

// lacksReady reports whether an older release has written the status of a Snapshot.
func lacksReady(o *v1alpha1.Snapshot) bool {
	return o.Status.Phase != "" && apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionReady) == nil
}

// withReady returns the status of a schedule with the condition Ready and the observed generation.
func withReady(o *v1alpha1.SnapshotSchedule, status v1alpha1.SnapshotScheduleStatus, invalid, failed bool,
) v1alpha1.SnapshotScheduleStatus {
	ready := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, ObservedGeneration: o.Generation,
		Reason: "Scheduled"}
	switch {
	case invalid:
		ready.Status, ready.Reason, ready.Message = metav1.ConditionFalse, "Invalid", status.Message
	case o.Spec.Suspend:
		ready.Reason = "Suspended"
	case failed:
		ready.Status, ready.Reason, ready.Message = metav1.ConditionFalse, "SnapshotFailed", status.Message
	}
	var conditions []metav1.Condition
	if status.Conditions != nil {
		conditions = slices.Clone(*status.Conditions)
	}
	apimeta.SetStatusCondition(&conditions, ready)
	status.ObservedGeneration, status.Conditions = o.Generation, &conditions
	return status
}
