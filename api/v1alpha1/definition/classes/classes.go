// Package classes is the input from which controller-gen generates the VolumeClass CRD. Package
// webhook/spec checks the rules that a schema cannot express.
// +groupName=remora.dev
// +versionName=v1alpha1
package classes

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/remora-storage/remora/api/v1alpha1"
)

//go:generate sh -c "go tool -modfile=../tools.mod controller-gen crd paths=. output:stdout >crd.tmp && mv crd.tmp ../../../../manifests/base/crd-volumeclasses.yaml"

// VolumeClass is a named set of volume settings, defined by an administrator. A pod selects a class
// with the annotation VOLUME.remora.dev/class.
// +kubebuilder:resource:categories=remora,scope=Cluster
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name=Engine,type=string,JSONPath=.spec.engine
// +kubebuilder:printcolumn:name=Replicas,type=integer,JSONPath=.spec.replicas
// +kubebuilder:printcolumn:name="Default size",type=string,JSONPath=.spec.defaultSize
// +kubebuilder:printcolumn:name="Max size",type=string,JSONPath=.spec.maxSize
// +kubebuilder:printcolumn:name=Age,type=date,JSONPath=.metadata.creationTimestamp
// +kubebuilder:printcolumn:name=Ready,type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
type VolumeClass struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   Spec                       `json:"spec"`
	Status v1alpha1.VolumeClassStatus `json:"status,omitempty"`
}

// Spec holds the settings of a class.
type Spec struct {
	v1alpha1.VolumeClassSpec `json:",inline"`

	Sidecar Sidecar `json:"sidecar,omitempty"` // markers cannot describe the maps of SidecarPolicy
}

// Sidecar configures the container that serves the volumes.
type Sidecar struct {
	Resources Resources `json:"resources,omitempty"`
}

// Resources of the sidecar container. The default is requests of 50m CPU and 64Mi memory.
type Resources struct {
	Requests Quantities `json:"requests,omitempty"`
	Limits   Quantities `json:"limits,omitempty"`
}

// Quantities are amounts of CPU and memory.
type Quantities struct {
	// CPU is a number of CPUs, such as 500m.
	CPU intstr.IntOrString `json:"cpu,omitempty"`
	// Memory is a number of bytes, such as 256Mi.
	Memory intstr.IntOrString `json:"memory,omitempty"`
}
