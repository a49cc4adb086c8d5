package pvc

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// ContentPrefix, followed by the UID of a VolumeSnapshot, names the snapshot group that is taken for it.
const ContentPrefix = "snapcontent-"

// SnapshotHandle identifies the data of a VolumeSnapshotContent: a snapshot group of a namespace, in
// the bucket of a VolumeClass. It stays valid after the namespace or the cluster is gone.
type SnapshotHandle struct{ Namespace, Class, Name string }

// String returns NAMESPACE/CLASS/NAME.
func (h SnapshotHandle) String() string { return h.Namespace + "/" + h.Class + "/" + h.Name }

// ParseSnapshotHandle is the inverse of SnapshotHandle.String.
func ParseSnapshotHandle(text string) (SnapshotHandle, error) {
	parts := strings.Split(text, "/")
	if len(parts) != 3 || len(validation.IsDNS1123Label(parts[0])) > 0 ||
		len(validation.IsDNS1123Subdomain(parts[1]))+len(validation.IsDNS1123Subdomain(parts[2])) > 0 {
		return SnapshotHandle{}, fmt.Errorf("invalid snapshotHandle %q; allowed: NAMESPACE/VOLUMECLASS/SNAPSHOT; "+
			"fix: recreate the VolumeSnapshotContent with a name from kubectl remora snapshot list", text)
	}
	return SnapshotHandle{parts[0], parts[1], parts[2]}, nil
}

// CheckGrant returns an error unless the namespace from lets the namespace to copy its data. object
// is the Namespace called from, or nil if there is none.
func CheckGrant(from string, object *corev1.Namespace, to string) error {
	if from == to {
		return nil
	}
	if object != nil {
		for _, entry := range strings.Fields(strings.ReplaceAll(object.Annotations[v1alpha1.AnnotationCloneTo], ",", " ")) {
			if prefix, wildcard := strings.CutSuffix(entry, "*"); entry == to || wildcard && strings.HasPrefix(to, prefix) {
				return nil
			}
		}
	}
	return fmt.Errorf("namespace %q does not exist or has not granted its data to namespace %s; fix: add %[2]s to "+
		"the comma-separated list in that namespace's annotation %s", from, to, v1alpha1.AnnotationCloneTo)
}
