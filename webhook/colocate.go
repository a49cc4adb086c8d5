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
//
// The label's value names a cohort. Pods that cannot join the claim's current pods, for example during
// a drain, form a new one. They then get a node at once, whereas the scheduler would take minutes to
// notice that the old pods have ended.

const defaultCohort = "shared"

// CohortOf returns the cohort of a pod for a claim, or "" if that is the default one.
func CohortOf(pod *corev1.Pod, claim string) string {
	if cohort := pod.Labels[sharedLabel(claim)]; cohort != defaultCohort {
		return cohort
	}
	return ""
}

// CohortAwayFrom returns the cohort of the pods that cannot run on the node of a claim.
func CohortAwayFrom(node string) string {
	return fmt.Sprintf("after-%.8x", sha256.Sum256([]byte(node)))
}

func (p Preference) cohort(claim string) string { return cmp.Or(p.Cohorts[claim], defaultCohort) }

// sharedLabel uses a hash, because a claim's name may be longer than a label key allows.
func sharedLabel(claim string) string {
	return fmt.Sprintf("%s/claim-%.8x", spec.Domain, sha256.Sum256([]byte(claim)))
}

func (p Preference) besideUsersOf(claim string) corev1.PodAffinityTerm {
	return corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname,
		LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{sharedLabel(claim): p.cohort(claim)}}}
}

// colocate schedules a pod with the other pods of the same-node claims in now, instead of those in
// old. It adds no term to the pod's own required pod affinity: the scheduler looks for one pod that
// matches all terms, so the claim's first pod would never start.
func colocate(t *corev1.PodTemplateSpec, now, old Preference) {
	if len(now.Shared)+len(old.Shared) == 0 {
		return
	}
	a := cmp.Or(t.Spec.Affinity, &corev1.Affinity{})
	a.PodAffinity = cmp.Or(a.PodAffinity, &corev1.PodAffinity{})
	terms := &a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	for _, claim := range old.Shared {
		delete(t.Labels, sharedLabel(claim))
		*terms = removeOnce(*terms, []corev1.PodAffinityTerm{old.besideUsersOf(claim)})
	}
	hasOwn := len(*terms) > 0
	for _, claim := range now.Shared {
		if metav1.SetMetaDataLabel(&t.ObjectMeta, sharedLabel(claim), now.cohort(claim)); !hasOwn {
			*terms = append(*terms, now.besideUsersOf(claim))
		}
	}
	if reflect.ValueOf(*a.PodAffinity).IsZero() {
		a.PodAffinity = nil
	}
	if t.Spec.Affinity = a; *a == (corev1.Affinity{}) {
		t.Spec.Affinity = nil
	}
}
