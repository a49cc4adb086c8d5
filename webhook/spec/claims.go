package spec

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// A Volume belongs to a pod or a workload slot, not to the claim that it replaces. Two workloads
// that name one claim would therefore get two Volumes. To refuse the second workload even after the
// first has been deleted, each Volume records its claim.

// AnnotationReplacesClaim, on a Volume, names the PersistentVolumeClaim that the Volume replaces.
const AnnotationReplacesClaim = Domain + "/replaces-claim"

// ReplacedClaims returns, by pod volume, the names of the claims that an injected pod or pod
// template replaces. A volumeClaimTemplate yields a name only in a pod of the StatefulSet, and a
// generic ephemeral volume yields none.
func ReplacedClaims(pod *metav1.ObjectMeta) map[string]string {
	var status struct {
		Volumes  []string
		Replaced map[string]corev1.VolumeSource
		Claims   []metav1.PartialObjectMetadata
	}
	_ = json.Unmarshal([]byte(pod.Annotations[KeyStatus]), &status) // the webhook refuses a malformed status
	by := metav1.GetControllerOfNoCopy(pod)
	claims := map[string]string{}
	for _, name := range status.Volumes {
		source, inPod := status.Replaced[name]
		template := !inPod || slices.ContainsFunc(status.Claims, func(c metav1.PartialObjectMetadata) bool {
			return c.Name == name
		})
		switch {
		case pod.Annotations[volumeKey(name, AttrReplaces)] != SourceClaim:
		case template && by != nil && by.Kind == "StatefulSet":
			claims[name] = name + "-" + pod.Name
		case !template && source.PersistentVolumeClaim != nil:
			claims[name] = source.PersistentVolumeClaim.ClaimName
		}
	}
	return claims
}

// ReplacesClaim reports whether a Volume stands in for the named claim. A StatefulSet's Volume has
// the name that the claim from its volumeClaimTemplate would have had.
func ReplacesClaim(o *v1alpha1.VolumeObject, claim string) bool {
	if o.DeletionTimestamp != nil {
		return false
	}
	if recorded, ok := o.Annotations[AnnotationReplacesClaim]; ok {
		return recorded == claim
	}
	return o.Name == claim && strings.HasPrefix(o.Status.Workload, "StatefulSet/")
}

// SharedClaim returns the Problem of a pod volume whose claim is already replaced by the Volume
// other.
func SharedClaim(volume, claim string, other *v1alpha1.VolumeObject) Problem {
	user := other.Status.Workload
	if user == "" {
		user = "Pod/" + other.Status.OwnerPod
	}
	return Problem{Key: volumeKey(volume, AttrReplaces), Value: SourceClaim, HasValue: true,
		What: fmt.Sprintf("claim %q is already replaced by Volume %s of %s, and this pod would get a second, "+
			"empty volume", claim, other.Name, user),
		Allowed: "one pod of one workload per claim",
		Fix: "to use the same files, run the containers in the pod of " + user + ", for example as init " +
			"containers; for a separate volume, " + DropClaim(volume)}
}

// DropClaim returns the advice for getting a Remora volume that does not replace a claim.
func DropClaim(volume string) string {
	return fmt.Sprintf("remove the claim from the pod's volumes, remove the annotation %s, and set %s",
		volumeKey(volume, AttrReplaces), volumeKey(volume, AttrSize))
}
