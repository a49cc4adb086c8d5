package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// AddToScheme registers the API types with a Kubernetes client scheme.
func AddToScheme(s *runtime.Scheme) error {
	version := schema.GroupVersion{Group: Group, Version: Version}
	s.AddKnownTypeWithName(version.WithKind(KindVolume), &VolumeObject{})
	s.AddKnownTypeWithName(version.WithKind(KindVolume+"List"), &VolumeObjectList{})
	s.AddKnownTypes(version, &Snapshot{}, &SnapshotSchedule{}, &StorageReport{})
	s.AddKnownTypeWithName(version.WithKind(KindStorageReport+"List"), &List[StorageReport]{})
	s.AddKnownTypeWithName(version.WithKind(KindSnapshot+"List"), &List[Snapshot]{})
	s.AddKnownTypeWithName(version.WithKind(KindSnapshotSchedule+"List"), &List[SnapshotSchedule]{})
	metav1.AddToGroupVersion(s, version)
	return nil
}

// VolumeObjectList is a list of Volumes.
// +kubebuilder:object:generate=false
type VolumeObjectList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []VolumeObject `json:"items"`
}
