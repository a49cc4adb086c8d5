package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// KindStorageReport is the Kubernetes kind of a StorageReport.
	KindStorageReport = "StorageReport"
	// ReportName is the name of a namespace's StorageReport.
	ReportName = "remora"
	// ReportLease names the Lease in Remora's namespace that the controller renews whenever all StorageReports
	// are current.
	ReportLease = "remora-reports"

	// AnnotationUndelete on a StorageReport requests the recovery of a deleted volume. The value is the volume's
	// ID, a slash, and any text that distinguishes the request from earlier ones.
	AnnotationUndelete = Group + "/undelete"
	// AnnotationSize on a Volume without a claim requests a larger size, such as 20Gi. The controller removes it
	// when it has grown the volume, or has refused.
	AnnotationSize = Group + "/size"
	// AnnotationVolume on a new claim names an existing Volume of its namespace, which the claim is bound to.
	AnnotationVolume = Group + "/volume"
)

// StorageReport is what the controller knows about the volumes of one namespace.
// +kubebuilder:object:root=true
type StorageReport struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Status StorageReportStatus `json:"status,omitzero"`
}

// StorageReportStatus names no object of another tenant.
type StorageReportStatus struct {
	// System is the namespace in which Remora is installed.
	System string `json:"system,omitempty"`
	// Budget is the namespace's limit, and its use.
	// +optional
	Budget BudgetStatus `json:"budget,omitzero"`
	// BucketBytes is the size of the namespace's snapshots, logs and cold data in the buckets of its volumes'
	// classes. It is measured after each snapshot, and every six hours.
	BucketBytes int64 `json:"bucketBytes,omitempty"`
	// Findings lists the problems that kubectl remora doctor shows for the namespace, the most severe first.
	// +listType=atomic
	Findings []Finding `json:"findings,omitempty"`
	// Deleted lists the volumes that kubectl remora undelete can recover, the most recently deleted first.
	// +listType=atomic
	Deleted []DeletedVolume `json:"deleted,omitempty"`
	// Undelete is the outcome of the last annotation remora.dev/undelete.
	// +optional
	Undelete RequestOutcome `json:"undelete,omitzero"`
}

// BudgetStatus is the use of a namespace's budget.
type BudgetStatus struct {
	// Limit is the most bytes that the sizes of the volumes may add up to. 0 means no limit.
	Limit int64 `json:"limit,omitempty"`
	// Used is the total size of the volumes, in bytes.
	Used int64 `json:"used,omitempty"`
}

// Finding is one result of kubectl remora doctor.
type Finding struct {
	// Level is stops, warns or ok.
	Level string `json:"level"`
	// About is the kind and the name of the object.
	About string `json:"about"`
	// Text describes the problem.
	Text string `json:"text"`
	// Fix is a command to run or a change to make.
	Fix string `json:"fix,omitempty"`
}

// DeletedVolume is a volume whose data is still kept.
type DeletedVolume struct {
	// Name is the name of the Volume.
	Name string `json:"name"`
	// ID is its status.id.
	ID string `json:"id"`
	// Claim is its spec.claim.
	Claim string `json:"claim,omitempty"`
	// Used is its status.used.
	Used string `json:"used,omitempty"`
	// Time is when it was deleted.
	Time metav1.Time `json:"time"`
	// Until is when its data is deleted.
	Until metav1.Time `json:"until"`
}

// RequestOutcome is the controller's response to an annotation.
type RequestOutcome struct {
	// Request is the value of the annotation.
	Request string `json:"request,omitempty"`
	// Refusal is why the request was not carried out. It is empty after a success.
	Refusal string `json:"refusal,omitempty"`
}

// Verification is the result of a comparison of a volume's replicas.
type Verification struct {
	// Request is the value of the annotation remora.dev/verify.
	Request string `json:"request,omitempty"`
	// Index is the log position at which the replicas were compared.
	Index uint64 `json:"index,omitempty"`
	// Same is set if all replicas were the same.
	Same bool `json:"same,omitempty"`
	// Healed is the number of repaired blocks.
	Healed int64 `json:"healed,omitempty"`
	// Problems has one sentence for each problem.
	// +listType=atomic
	Problems []string `json:"problems,omitempty"`
}
