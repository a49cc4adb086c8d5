package v1alpha1

import (
	"encoding/json"
	"errors"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// The kinds of snapshots, and their labels and annotations.
const (
	KindSnapshot         = "Snapshot"
	KindSnapshotSchedule = "SnapshotSchedule"

	// LabelSchedule names the SnapshotSchedule that has made a Snapshot.
	LabelSchedule = Group + "/schedule"
	// AnnotationImported marks a Snapshot that was found in the bucket. It is never taken.
	AnnotationImported = Group + "/imported"
	// AnnotationDeleteData with "true" deletes a Snapshot from the bucket, and then its object.
	AnnotationDeleteData = Group + "/delete-data"
)

// BucketSpec is where the snapshots of a class's volumes go.
type BucketSpec struct {
	// URL of an S3 bucket. Dev mode takes its own instead.
	URL string `json:"url,omitempty"`
	// Secret, in Remora's namespace, has the credentials.
	Secret string `json:"secret,omitempty"`
	// RecoveryKey is the public key for which the keys of the volumes are stored in the bucket.
	RecoveryKey string `json:"recoveryKey,omitempty"`
}

// Snapshot is one moment of one or more volumes.
type Snapshot struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   SnapshotSpec   `json:"spec"`
	Status SnapshotStatus `json:"status,omitzero"`
}

// SnapshotSpec says of which volumes, and what runs around that moment.
type SnapshotSpec struct {
	// Selector chooses pods of the namespace. Without it, volumes must be given.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Volumes of these pods, as data-db-0, or as data for that of each pod. Default: all.
	Volumes []string `json:"volumes,omitempty"`
	// Hooks need the right to exec into the pods of the namespace.
	// +optional
	Hooks Hooks `json:"hooks,omitzero"`
}

// Hooks are commands that run in each pod, one after the other.
type Hooks struct {
	// Before the moment. If one fails, there is no snapshot.
	Before []Hook `json:"before,omitempty"`
	// After the moment, also if it was not taken. They do not wait for the upload.
	After []Hook `json:"after,omitempty"`
}

// Hook is one command.
type Hook struct {
	// Command is a program and its arguments, without a shell.
	// +kubebuilder:validation:MinItems=1
	Command []string `json:"command"`
	// Container in which it runs. Pods without it are passed over. Default: the first of each pod.
	Container string `json:"container,omitempty"`
	// Timeout is from 1s to 1h. Default: 30s.
	Timeout string `json:"timeout,omitempty"`
}

// SnapshotPhase is how far a Snapshot has come.
type SnapshotPhase string

// The phases.
const (
	SnapshotPending   SnapshotPhase = "Pending"
	SnapshotTaking    SnapshotPhase = "Taking"    // hooks may have run
	SnapshotUploading SnapshotPhase = "Uploading" // the moment is fixed, on the nodes' disks
	SnapshotStored    SnapshotPhase = "Stored"
	SnapshotFailed    SnapshotPhase = "Failed"
)

// SnapshotStatus is written by the controller.
type SnapshotStatus struct {
	// Phase is Pending, Taking, Uploading, Stored or Failed.
	Phase SnapshotPhase `json:"phase,omitempty"`
	// Message says what it waits for, or what went wrong.
	Message string `json:"message,omitempty"`
	// Time is the moment.
	// +optional
	Time metav1.Time `json:"time,omitzero"`
	// Consistency is Application if there were hooks before the moment and all hooks succeeded, else Crash.
	Consistency string `json:"consistency,omitempty"`
	// Class names the bucket.
	Class   string           `json:"class,omitempty"`
	Volumes []SnapshotVolume `json:"volumes,omitempty"`
}

// SnapshotVolume is one volume's part of a Snapshot.
type SnapshotVolume struct {
	Name string      `json:"name"`
	ID   string      `json:"id"`
	Time metav1.Time `json:"time"`
	// Number is the N of NAME@N, once it is stored.
	Number uint64 `json:"number,omitempty"`
	// Bytes of content.
	Bytes int64 `json:"bytes,omitempty"`
}

// SnapshotSchedule makes Snapshots, and deletes old ones.
type SnapshotSchedule struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   SnapshotScheduleSpec   `json:"spec"`
	Status SnapshotScheduleStatus `json:"status,omitzero"`
}

// SnapshotScheduleSpec says when, of what, and which stay.
type SnapshotScheduleSpec struct {
	SnapshotSpec `json:",inline"`

	// Schedule is written as a CronJob's: "0 3 * * *", "@hourly", "@every 10m".
	Schedule string `json:"schedule"`
	// TimeZone of the schedule, and of the days that keep counts: "Europe/Berlin". Default: UTC.
	TimeZone string `json:"timeZone,omitempty"`
	// Suspend makes no more snapshots, and deletes none.
	Suspend bool `json:"suspend,omitempty"`
	Keep    Keep `json:"keep"`
}

// Keep says which snapshots stay: the last ones, and the newest of each of so many hours, days, weeks and
// months that have one.
//
// +kubebuilder:validation:MinProperties=1
type Keep struct {
	Last    *Count `json:"last,omitempty"`
	Hourly  *Count `json:"hourly,omitempty"`
	Daily   *Count `json:"daily,omitempty"`
	Weekly  *Count `json:"weekly,omitempty"`
	Monthly *Count `json:"monthly,omitempty"`
}

// Count is a number of snapshots.
//
// +kubebuilder:validation:Minimum=1
// +kubebuilder:validation:Maximum=1000
type Count int

// SnapshotScheduleStatus is written by the controller.
type SnapshotScheduleStatus struct {
	// Message says why it makes no snapshots, or what has kept them from the bucket since the last one that is there.
	Message string `json:"message,omitempty"`
	// +optional
	LastScheduleTime metav1.Time `json:"lastScheduleTime,omitzero"`
	// +optional
	LastSuccessfulTime metav1.Time `json:"lastSuccessfulTime,omitzero"`
}

// List is what a list of Snapshots or SnapshotSchedules is read into.
type List[T any] struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []T `json:"items"`
}

// DeepCopy copies the object.
func (o *Snapshot) DeepCopy() *Snapshot { return copyByJSON(o) }

// DeepCopy copies the object.
func (o *SnapshotSchedule) DeepCopy() *SnapshotSchedule { return copyByJSON(o) }

// DeepCopyObject copies the object.
func (o *Snapshot) DeepCopyObject() runtime.Object { return copyByJSON(o) }

// DeepCopyObject copies the object.
func (o *SnapshotSchedule) DeepCopyObject() runtime.Object { return copyByJSON(o) }

// DeepCopyObject copies the list.
func (l *List[T]) DeepCopyObject() runtime.Object { return copyByJSON(l) }

// copyByJSON is for objects that are seldom copied. It forgets no field that is added later.
func copyByJSON[T any](from *T) *T {
	to := new(T)
	text, err := json.Marshal(from)
	if err := errors.Join(err, json.Unmarshal(text, to)); err != nil {
		panic(err) // every type of the API has a form in JSON
	}
	return to
}
