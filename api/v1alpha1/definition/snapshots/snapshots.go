// Package snapshots is the input from which controller-gen generates the snapshot CRDs.
// +groupName=remora.dev
// +versionName=v1alpha1
package snapshots

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

//go:generate sh -c "go tool -modfile=../tools.mod controller-gen crd paths=. output:stdout >crd.tmp && mv crd.tmp ../../../../manifests/base/crd-snapshots.yaml"

// Snapshot is a point-in-time backup of one or more volumes, stored in the bucket of their class.
// Deleting the object keeps the data; kubectl remora snapshot delete deletes both.
// +kubebuilder:resource:categories=remora
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name=Phase,type=string,JSONPath=.status.phase
// +kubebuilder:printcolumn:name=Time,type=string,JSONPath=.status.time
// +kubebuilder:printcolumn:name=Consistency,type=string,JSONPath=.status.consistency
// +kubebuilder:printcolumn:name=Message,type=string,JSONPath=.status.message
type Snapshot struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="the spec of a Snapshot is immutable: create another Snapshot"
	Spec   v1alpha1.SnapshotSpec   `json:"spec"`
	Status v1alpha1.SnapshotStatus `json:"status,omitempty"`
}

// SnapshotSchedule creates Snapshots periodically and deletes expired ones. Deleting the schedule
// keeps its Snapshots.
// +kubebuilder:resource:categories=remora
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name=Schedule,type=string,JSONPath=.spec.schedule
// +kubebuilder:printcolumn:name=Suspend,type=boolean,JSONPath=.spec.suspend
// +kubebuilder:printcolumn:name="Last success",type=date,JSONPath=.status.lastSuccessfulTime
// +kubebuilder:printcolumn:name=Message,type=string,JSONPath=.status.message
type SnapshotSchedule struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   v1alpha1.SnapshotScheduleSpec   `json:"spec"`
	Status v1alpha1.SnapshotScheduleStatus `json:"status,omitempty"`
}
