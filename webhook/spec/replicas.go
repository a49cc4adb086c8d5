package spec

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// OneCopyOnly returns the pod setting that limits the pod's volumes to one replica.
//
// Deprecated: no pod setting does, so the result is always "".
func OneCopyOnly(*corev1.PodSpec) string { return "" }

var keepFor = regexp.MustCompile(`^([0-9]{1,5}[hms])*$`)

// checkClusterPolicy validates the VolumeClass fields that the controller uses.
func checkClusterPolicy(p v1alpha1.ClusterPolicy) (ps []Problem) {
	oneOf := func(key, value string, allowed ...string) {
		if value != "" && !slices.Contains(allowed, value) {
			ps = append(ps, Problem{Key: key, Value: value, HasValue: true, What: "is unknown",
				Allowed: strings.Join(allowed, ", "), Fix: didYouMean(value, allowed, "omit the field")})
		}
	}
	oneOf("spec.reclaim", string(p.Reclaim), string(v1alpha1.ReclaimRetain), string(v1alpha1.ReclaimDelete))
	oneOf("spec.failover", string(p.Failover), string(v1alpha1.FailoverAuto), string(v1alpha1.FailoverNever))
	if !keepFor.MatchString(p.KeepFor) {
		ps = append(ps, Problem{Key: "spec.keepFor", Value: p.KeepFor, HasValue: true, What: "is not a valid duration",
			Allowed: "hours, minutes and seconds", Fix: "use, for example, 168h for a week"})
	}
	return slices.Concat(ps, checkSelector("spec.nodeSelector", p.NodeSelector),
		checkSelector("spec.witnessNodeSelector", p.WitnessNodeSelector))
}

func checkSelector(field string, selector map[string]string) (ps []Problem) {
	for _, key := range slices.Sorted(maps.Keys(selector)) {
		if value := selector[key]; len(validation.IsQualifiedName(key))+len(validation.IsValidLabelValue(value)) > 0 {
			ps = append(ps, Problem{Key: field + "." + key, Value: value, HasValue: true, What: "is not a valid label",
				Allowed: "node labels", Fix: "choose a label from kubectl get nodes --show-labels"})
		}
	}
	return ps
}
