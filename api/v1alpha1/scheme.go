package v1alpha1

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// AddToScheme registers the API types with a Kubernetes client scheme.
func AddToScheme(s *runtime.Scheme) error {
	version := schema.GroupVersion{Group: Group, Version: Version}
	s.AddKnownTypeWithName(version.WithKind(KindVolume), &VolumeObject{})
	s.AddKnownTypeWithName(version.WithKind(KindVolume+"List"), &VolumeObjectList{})
	s.AddKnownTypes(version, &Snapshot{}, &SnapshotSchedule{})
	s.AddKnownTypeWithName(version.WithKind(KindSnapshot+"List"), &List[Snapshot]{})
	s.AddKnownTypeWithName(version.WithKind(KindSnapshotSchedule+"List"), &List[SnapshotSchedule]{})
	metav1.AddToGroupVersion(s, version)
	return nil
}

// VolumeObjectList is a list of Volumes.
type VolumeObjectList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []VolumeObject `json:"items"`
}

// DeepCopyInto makes to a deep copy of the object.
func (o *VolumeObject) DeepCopyInto(to *VolumeObject) {
	*to = *o
	o.ObjectMeta.DeepCopyInto(&to.ObjectMeta)
	to.Status.Nodes = slices.Clone(o.Status.Nodes)
	to.Status.Members = slices.Clone(o.Status.Members)
	to.Status.Garbage = slices.Clone(o.Status.Garbage)
	to.Status.Cold.Unpin = slices.Clone(o.Status.Cold.Unpin)
	to.Status.Guests = slices.Clone(o.Status.Guests)
	to.Status.Avoid = slices.Clone(o.Status.Avoid)
	to.Status.Conditions = slices.Clone(o.Status.Conditions)
}

// DeepCopy returns a deep copy of the object.
func (o *VolumeObject) DeepCopy() *VolumeObject {
	to := &VolumeObject{}
	o.DeepCopyInto(to)
	return to
}

// DeepCopyObject implements runtime.Object.
func (o *VolumeObject) DeepCopyObject() runtime.Object { return o.DeepCopy() }

// DeepCopyObject implements runtime.Object.
func (l *VolumeObjectList) DeepCopyObject() runtime.Object {
	to := &VolumeObjectList{TypeMeta: l.TypeMeta, Items: make([]VolumeObject, len(l.Items))}
	l.ListMeta.DeepCopyInto(&to.ListMeta)
	for i := range l.Items {
		l.Items[i].DeepCopyInto(&to.Items[i])
	}
	return to
}
