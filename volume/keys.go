package volume

import "github.com/remora-storage/remora/api/v1alpha1"

// KeySecret returns the name of the Secret that holds a volume's encryption key.
func KeySecret(id string) string { return "volume-" + id }

// LabelKeyNamespace on a key Secret names the namespace of the volume.
const LabelKeyNamespace = v1alpha1.Group + "/namespace"

// AnnotationKeyHolder on a Volume with one replica names the node that keeps the second share of its key.
const AnnotationKeyHolder = v1alpha1.Group + "/key-holder"

// KeyHolder returns the node in AnnotationKeyHolder, or "" if there is none or it has become a member.
func KeyHolder(o *v1alpha1.VolumeObject) string {
	if node := o.Annotations[AnnotationKeyHolder]; node != "" && !HasMember(new(o.Volume()), node) {
		return node
	}
	return ""
}
