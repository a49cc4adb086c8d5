package volume

import "github.com/remora-storage/remora/api/v1alpha1"

// A Volume has no status subresource, so a change of its status advances metadata.generation too. Tools
// such as kubectl wait ignore conditions until status.observedGeneration has caught up. Every update by
// Remora therefore advances both.

// Observed reports whether the controller has acted on the current spec.
func Observed(o *v1alpha1.VolumeObject) bool {
	ahead := o.Status.ObservedGeneration - o.Generation
	return ahead == 0 || ahead == 1 // an update could not change the latter
}

// ForUpdate returns a copy of a changed object that is still Observed after the update, if it is now.
func ForUpdate(o *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	o = o.DeepCopy()
	if o.Generation > 0 && o.Status.ObservedGeneration == o.Generation {
		o.Status.ObservedGeneration++
	}
	return o
}
