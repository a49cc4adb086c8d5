package pvc

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// ContentPrefix, followed by the UID of a VolumeSnapshot, names the snapshot group that is taken for it.
const ContentPrefix = "snapcontent-"

// GroupContentPrefix is ContentPrefix for a VolumeGroupSnapshot.
const GroupContentPrefix = "groupsnapcontent-"

// SnapshotHandle identifies the data of a VolumeSnapshotContent: a snapshot group of a namespace, in
// the bucket of a VolumeClass. It stays valid after the namespace or the cluster is gone.
type SnapshotHandle struct {
	Namespace, Class, Name string
	// Member is the ID of one volume of the group. Such a handle deletes data only as the last
	// member of a VolumeGroupSnapshot.
	Member string
}

// String returns NAMESPACE/CLASS/NAME, followed by /MEMBER if there is one.
func (h SnapshotHandle) String() string {
	return strings.TrimSuffix(h.Namespace+"/"+h.Class+"/"+h.Name+"/"+h.Member, "/")
}

// ParseSnapshotHandle is the inverse of SnapshotHandle.String.
func ParseSnapshotHandle(text string) (SnapshotHandle, error) {
	parts := strings.Split(text, "/")
	invalid := func(part string) bool { return len(validation.IsDNS1123Subdomain(part)) > 0 }
	if len(parts) < 3 || len(parts) > 4 || len(validation.IsDNS1123Label(parts[0])) > 0 || slices.ContainsFunc(parts, invalid) {
		return SnapshotHandle{}, fmt.Errorf("invalid snapshotHandle %q; allowed: NAMESPACE/VOLUMECLASS/SNAPSHOT, followed by "+
			"/VOLUME-ID for a member of a group; fix: recreate the content with a name from kubectl remora snapshot list", text)
	}
	return SnapshotHandle{parts[0], parts[1], parts[2], append(parts, "")[3]}, nil
}

// CheckGrant returns an error unless the namespace from lets the namespace to copy its data. object
// is the Namespace called from, or nil if there is none.
func CheckGrant(from string, object *corev1.Namespace, to string) error {
	return checkAnnotation(v1alpha1.AnnotationCloneTo, from, object, to)
}

// CheckHandOver is like CheckGrant, for the import of a Volume whose PV is bound in the namespace to.
func CheckHandOver(from string, object *corev1.Namespace, to string) error {
	return checkAnnotation(v1alpha1.AnnotationHandOverTo, from, object, to)
}

// CheckSource applies CheckGrant or CheckHandOver, whichever a kind of source needs.
func CheckSource(kind v1alpha1.SourceKind, from string, object *corev1.Namespace, to string) error {
	if kind == v1alpha1.SourceVolume {
		return CheckHandOver(from, object, to)
	}
	return CheckGrant(from, object, to)
}

func checkAnnotation(key, from string, object *corev1.Namespace, to string) error {
	if from == to {
		return nil
	}
	if object != nil {
		for entry := range strings.FieldsSeq(strings.ReplaceAll(object.Annotations[key], ",", " ")) {
			if prefix, wildcard := strings.CutSuffix(entry, "*"); entry == to || wildcard && strings.HasPrefix(to, prefix) {
				return nil
			}
		}
	}
	return fmt.Errorf("namespace %q does not exist or has not granted its data to namespace %s; fix: add %[2]s to "+
		"the comma-separated list in that namespace's annotation %s", from, to, key)
}
