package webhook

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// The pods of a ReadWriteMany claim must run on one node, also if they are created before any of them
// has mounted it. Each gets a label for the claim and a pod affinity to that label. The scheduler
// places the first such pod freely, and the others next to it.

// sharedLabel uses a hash, because a claim's name may be longer than a label key allows.
func sharedLabel(claim string) string {
	return fmt.Sprintf("%s/claim-%.8x", spec.Domain, sha256.Sum256([]byte(claim)))
}

func besideUsersOf(claim string) corev1.PodAffinityTerm {
	return corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname,
		LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{sharedLabel(claim): "shared"}}}
}

// colocate schedules a pod with the other pods of the given claims, instead of those of the claims
// in old.
func colocate(t *corev1.PodTemplateSpec, claims, old []string) {
	if len(claims)+len(old) == 0 {
		return
	}
	a := cmp.Or(t.Spec.Affinity, &corev1.Affinity{})
	a.PodAffinity = cmp.Or(a.PodAffinity, &corev1.PodAffinity{})
	terms := &a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	for _, claim := range old {
		delete(t.Labels, sharedLabel(claim))
		*terms = removeOnce(*terms, []corev1.PodAffinityTerm{besideUsersOf(claim)})
	}
	for _, claim := range claims {
		metav1.SetMetaDataLabel(&t.ObjectMeta, sharedLabel(claim), "shared")
		*terms = append(*terms, besideUsersOf(claim))
	}
	if reflect.ValueOf(*a.PodAffinity).IsZero() {
		a.PodAffinity = nil
	}
	if t.Spec.Affinity = a; *a == (corev1.Affinity{}) {
		t.Spec.Affinity = nil
	}
}
