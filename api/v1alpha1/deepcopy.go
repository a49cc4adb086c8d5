package v1alpha1

import "k8s.io/apimachinery/pkg/runtime"

// These types inherit DeepCopyInto, and some also DeepCopy, from their metadata. Generated methods
// would change those signatures and break importers, so only the copies of the fields are generated.

// DeepCopy returns a deep copy of the object.
func (o *Snapshot) DeepCopy() *Snapshot {
	if o == nil {
		return &Snapshot{}
	}
	return &Snapshot{o.TypeMeta, *o.ObjectMeta.DeepCopy(), *o.Spec.DeepCopy(), *o.Status.DeepCopy()}
}

// DeepCopyObject implements runtime.Object.
func (o *Snapshot) DeepCopyObject() runtime.Object { return o.DeepCopy() }

// DeepCopy returns a deep copy of the object.
func (o *SnapshotSchedule) DeepCopy() *SnapshotSchedule {
	if o == nil {
		return &SnapshotSchedule{}
	}
	return &SnapshotSchedule{o.TypeMeta, *o.ObjectMeta.DeepCopy(), *o.Spec.DeepCopy(), *o.Status.DeepCopy()}
}

// DeepCopyObject implements runtime.Object.
func (o *SnapshotSchedule) DeepCopyObject() runtime.Object { return o.DeepCopy() }

// DeepCopyObject implements runtime.Object.
func (c *VolumeClass) DeepCopyObject() runtime.Object {
	return &VolumeClass{c.TypeMeta, *c.ObjectMeta.DeepCopy(), *c.Spec.DeepCopy(), *c.Status.DeepCopy()}
}

// DeepCopyObject implements runtime.Object.
func (l *VolumeObjectList) DeepCopyObject() runtime.Object {
	to := &VolumeObjectList{l.TypeMeta, *l.ListMeta.DeepCopy(), make([]VolumeObject, len(l.Items))}
	for i := range l.Items {
		l.Items[i].DeepCopyInto(&to.Items[i])
	}
	return to
}
