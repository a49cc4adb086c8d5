// Package reports is the input from which controller-gen generates the CRD of StorageReports.
// +groupName=remora.dev
// +versionName=v1alpha1
package reports

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

//go:generate sh -c "go tool -modfile=../tools.mod controller-gen crd paths=. output:stdout >crd.tmp && mv crd.tmp ../../../../manifests/base/crd-reports.yaml"

// StorageReport is what the controller knows about the volumes of one namespace: their problems, their
// budget, and those that can be undeleted. The controller keeps one, named remora, in each namespace
// that has opted in. kubectl remora reads it for users who may not see the rest of the cluster.
// +kubebuilder:subresource:status
type StorageReport struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Status v1alpha1.StorageReportStatus `json:"status,omitempty"`
}
