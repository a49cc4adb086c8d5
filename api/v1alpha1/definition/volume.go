// Package definition is the input from which controller-gen generates the Volume CRD. The generator
// names a kind after its Go type, and in v1alpha1 the name Volume belongs to another type.
// +groupName=remora.dev
// +versionName=v1alpha1
package definition

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

//go:generate sh -c "go tool -modfile=tools.mod controller-gen crd paths=. output:stdout >crd.tmp && mv crd.tmp ../../../manifests/base/crd-volumes.yaml"

// Volume records where the replicas of a pod's volume are, and which pod owns it. Users edit only
// the spec. There is no status subresource, so that every change is one atomic update.
// +kubebuilder:resource:categories=remora
// +kubebuilder:printcolumn:name=Class,type=string,JSONPath=.spec.class
// +kubebuilder:printcolumn:name=Size,type=string,JSONPath=.status.summary.size
// +kubebuilder:printcolumn:name=State,type=string,JSONPath=.status.summary.state
// +kubebuilder:printcolumn:name=Node,type=string,JSONPath=.status.summary.node
// +kubebuilder:printcolumn:name=Owner,type=string,JSONPath=.status.summary.pod
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=.metadata.creationTimestamp
// +kubebuilder:printcolumn:name=Copies,type=string,JSONPath=.status.copies
// +kubebuilder:printcolumn:name=Used,type=string,JSONPath=.status.used
// +kubebuilder:printcolumn:name=Inodes,type=string,JSONPath=.status.usedInodes
// +kubebuilder:printcolumn:name=Claim,type=string,JSONPath=.spec.claim
// +kubebuilder:printcolumn:name=Nodes,type=string,JSONPath=.status.summary.nodes,priority=1
// +kubebuilder:printcolumn:name=Phase,type=string,JSONPath=.status.phase,priority=1
// +kubebuilder:printcolumn:name=Operation,type=string,JSONPath=.status.operation.kind,priority=1
// +kubebuilder:printcolumn:name="Recovery point",type=date,JSONPath=.status.backup.recoveryPoint,priority=1
type Volume struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:pruning:PreserveUnknownFields
	Spec v1alpha1.VolumeObjectSpec `json:"spec"`
	// +kubebuilder:pruning:PreserveUnknownFields
	Status v1alpha1.VolumeObjectStatus `json:"status,omitempty"`
}
