package volume

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
)

// Stranded describes a volume that a node has on its disk, although the API server has neither its Volume
// nor a tombstone. That is the state after etcd was lost.
type Stranded struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	ID        string `json:"id"`
	Claim     string `json:"claim,omitempty"`
	Size      int64  `json:"size"`
	// Deleted means that the volume was deleted on purpose, and that only its tombstone was lost.
	Deleted bool `json:"deleted,omitempty"`
	// Problem is why the node's last attempt to recreate the Volume failed.
	Problem string `json:"problem,omitempty"`
}

// ReasonStranded is the reason of the event for a pod or claim that waits for a Stranded volume.
const ReasonStranded = "VolumeStranded"

// Lists reports whether an annotation of a namespace, such as v1alpha1.AnnotationAdopt, has an entry.
func Lists(namespace *corev1.Namespace, key, entry string) bool {
	return slices.Contains(strings.Split(strings.ReplaceAll(namespace.Annotations[key], " ", ""), ","), entry)
}

// AdoptionRequested reports whether an administrator lets nodes recreate a Volume in a namespace.
func AdoptionRequested(namespace *corev1.Namespace, o *v1alpha1.VolumeObject) bool {
	return Lists(namespace, v1alpha1.AnnotationAdopt, o.ID()) || Lists(namespace, v1alpha1.AnnotationAdopt, o.Name)
}

// Blocks reports whether the volume keeps a new, empty volume of its namespace from taking its name or
// the name of its claim.
func (s Stranded) Blocks(namespace *corev1.Namespace) bool {
	return s.Namespace == namespace.Name && !s.Deleted && !Lists(namespace, v1alpha1.AnnotationAbandon, s.ID)
}

// Advice explains why a new volume waits, and how to continue.
func (s Stranded) Advice() string {
	return fmt.Sprintf("the nodes still have the data of an earlier Volume %[1]s, whose object was lost; fix: to recover it, "+
		"kubectl remora adopt -n %[2]s %[3]s; or, to start empty, kubectl remora adopt -n %[2]s %[3]s --abandon",
		s.Name, s.Namespace, s.ID)
}

// AnnotationAwaitsClaim marks a Volume that was adopted without its claim. The next claim with the name in
// spec.claim is bound to it.
const AnnotationAwaitsClaim = v1alpha1.Group + "/awaits-claim"

// Adopted is like Revived, for a volume that is recreated in a new namespace with its old name. Like an
// undeleted volume, it is not reclaimed because its workload is missing.
func Adopted(gone *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	o := Revived(gone)
	if o.Spec.Reclaim = v1alpha1.ReclaimRetain; o.Spec.Claim != "" {
		delete(o.Labels, pvc.LabelUID)
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, AnnotationAwaitsClaim, "true")
	}
	return o
}
