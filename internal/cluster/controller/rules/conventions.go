package rules

import (
	"fmt"
	"strings"
	"time"

	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Introduce fills in the fields for users and tools in a Volume that is about to be created.
func Introduce(o *v1alpha1.VolumeObject, now time.Time) {
	volume.ShowOperation(o)
	setReadyWithoutReplicas(o, now)
	o.Status.ObservedGeneration = 1
}

// present updates the fields that only users and tools read, and reports whether that alone justifies
// a write. It does not while a pod creates the volume, whose updates would conflict with it.
func (p *summarizer) present(o *v1alpha1.VolumeObject) (outdated bool) {
	if volume.IsPlaceholder(o) {
		return false
	}
	before := o.Status.Operation
	volume.ShowOperation(o)
	if outdated = before != o.Status.Operation; !volume.Observed(o) {
		o.Status.ObservedGeneration, outdated = o.Generation, true
	}
	if o.Status.Phase != v1alpha1.VolumeReady {
		outdated = setReadyWithoutReplicas(o, p.Now) || outdated
	}
	return outdated && (o.Status.Phase == v1alpha1.VolumeReady || o.Status.Phase == v1alpha1.VolumeDeleted || !o.HadPod())
}

// setReadyWithoutReplicas sets the condition Ready of a volume that has no quorum to report on. Its
// status is Unknown and not False, which alerts and released tools take for an outage.
func setReadyWithoutReplicas(o *v1alpha1.VolumeObject, now time.Time) (changed bool) {
	c := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionUnknown, Reason: string(o.State())}
	if o.State() == v1alpha1.StateReady {
		c = holds(v1alpha1.ConditionReady, "ReadOnly")
	}
	c.LastTransitionTime = metav1.NewTime(now)
	return apimeta.SetStatusCondition(&o.Status.Conditions, c)
}

// OneLine formats an error so that it fits in an event or a condition.
func OneLine(err error) string {
	return fmt.Sprintf("%.900s", strings.ReplaceAll(err.Error(), "\n", "; "))
}
