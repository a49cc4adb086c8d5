package spec

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// DefaultReplicas is the number of replicas of a class that sets neither replicas nor a witness.
const DefaultReplicas = 3

// setReplicas sets the number of replicas, and whether there is a witness.
func (c *Class) setReplicas(s v1alpha1.VolumeClassSpec) []Problem {
	c.Witness = s.Witness != nil && *s.Witness
	switch {
	case c.Witness:
		if c.Replicas = 2; s.Replicas != nil && *s.Replicas != 2 {
			return []Problem{{Key: "spec.replicas", Value: strconv.Itoa(*s.Replicas), HasValue: true,
				What: "cannot be combined with a witness", Allowed: "2", Fix: "use 2, or omit spec.witness"}}
		}
	case s.Replicas != nil:
		c.Replicas = *s.Replicas
		return checkReplicas(c.Replicas)
	case s.Engine == v1alpha1.EngineLocal:
		c.Replicas = 1
	default:
		c.Replicas, c.ImplicitReplicas = DefaultReplicas, true
	}
	return nil
}

// Unreplicated returns the class as it applies in privileged mode, which supports only one replica.
// A class that requests more is unchanged, so that its pods are refused.
func (c Class) Unreplicated() Class {
	if c.ImplicitReplicas {
		c.Replicas = 1
	}
	return c
}

// checkReplicas accepts 1, 3 or 5 replicas. An even number tolerates no more failures than the odd
// number below it.
func checkReplicas(n int) []Problem {
	p := Problem{Key: "spec.replicas", Value: strconv.Itoa(n), HasValue: true, Allowed: "1, 3, 5"}
	switch {
	case n == 1 || n == 3 || n == 5:
		return nil
	case n < 1:
		p.What, p.Fix = "is less than one replica", "use 3"
	case n > 5:
		p.What, p.Fix = "exceeds the maximum number of replicas", "use 5"
	default:
		p.What, p.Fix = "is even, so it tolerates no more failures than one replica fewer", fmt.Sprintf("use %d", n+1)
		if n == 2 {
			p.Fix += ", or add witness: true"
		}
	}
	return []Problem{p}
}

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
