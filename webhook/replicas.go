package webhook

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// UnnamedClass returns the class for volumes without a class annotation. It is the three-replica
// class, unless the mode supports only one replica or the administrator has defined a class named
// "default".
func UnnamedClass(m Mode, _ *corev1.PodSpec, hasDefault bool) string {
	if hasDefault || m == Privileged {
		return spec.DefaultClass
	}
	return spec.ReplicatedClass
}

// ClassesIn returns the built-in classes and own, as they apply in a mode.
func ClassesIn(m Mode, own spec.Classes) spec.Classes {
	all := spec.BuiltIn()
	maps.Copy(all, own)
	if m == Privileged {
		for name, c := range all {
			all[name] = c.Unreplicated()
		}
	}
	return all
}

// Preference holds scheduling hints for a pod whose volumes have replicas on several nodes.
type Preference struct {
	Preferred []string `json:"preferred,omitempty"` // nodes that already hold a replica
	Avoided   []string `json:"avoided,omitempty"`   // nodes that failed to provide the volumes
	Shared    []string `json:"shared,omitempty"`    // ReadWriteMany claims, whose pods run on one node
	// Cohorts names, for some of the claims in Shared, the group of pods that the pod joins.
	Cohorts map[string]string `json:"cohorts,omitempty"`
}

// VolumesOf returns the names of an injected pod's Remora volumes, from its status annotation.
func VolumesOf(annotations map[string]string) []string { return readStatus(annotations).Volumes }

// ProvisionedOf returns the claims for which a pod was injected, from its status annotation.
func ProvisionedOf(annotations map[string]string) []spec.Provisioned {
	return readStatus(annotations).Provisioned
}

// AnnotationsOf returns the keys of a pod's injected annotations, from its status annotation.
func AnnotationsOf(annotations map[string]string) []string {
	return readStatus(annotations).Annotations
}

// PinnedTo returns the nodes to which the injector restricted a pod, from its status annotation.
func PinnedTo(annotations map[string]string) []string { return readStatus(annotations).Nodes }

// AvoidedBy returns the nodes that the injector excluded for a pod, from its status annotation.
func AvoidedBy(annotations map[string]string) []string { return readStatus(annotations).Avoided }

func (p Preference) terms() (preferred []corev1.PreferredSchedulingTerm, required []corev1.NodeSelectorRequirement) {
	for _, node := range p.Preferred {
		preferred = append(preferred, corev1.PreferredSchedulingTerm{Weight: 100,
			Preference: corev1.NodeSelectorTerm{MatchFields: []corev1.NodeSelectorRequirement{onNode(node)}}})
	}
	for _, node := range p.Avoided {
		not := onNode(node)
		not.Operator = corev1.NodeSelectorOpNotIn
		required = append(required, not)
	}
	return preferred, required
}

// prefer adds p to the node affinity that the pod's author specified.
func prefer(pod *corev1.PodSpec, p Preference) {
	preferred, required := p.terms()
	if len(preferred)+len(required) == 0 {
		return
	}
	pod.Affinity = cmp.Or(pod.Affinity, &corev1.Affinity{})
	a := cmp.Or(pod.Affinity.NodeAffinity, &corev1.NodeAffinity{})
	pod.Affinity.NodeAffinity = a
	a.PreferredDuringSchedulingIgnoredDuringExecution = append(a.PreferredDuringSchedulingIgnoredDuringExecution, preferred...)
	if selector := a.RequiredDuringSchedulingIgnoredDuringExecution; selector != nil {
		for i, term := range selector.NodeSelectorTerms {
			if !isEmptyTerm(term) { // an empty term matches no node and must stay empty
				selector.NodeSelectorTerms[i].MatchFields = append(term.MatchFields, required...)
			}
		}
	} else if len(required) > 0 {
		a.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: required}}}
	}
}

// unprefer removes the node affinity that prefer added for p.
func unprefer(pod *corev1.PodSpec, p Preference) {
	preferred, required := p.terms()
	if len(preferred)+len(required) == 0 || pod.Affinity == nil || pod.Affinity.NodeAffinity == nil {
		return
	}
	a := pod.Affinity.NodeAffinity
	a.PreferredDuringSchedulingIgnoredDuringExecution = removeOnce(a.PreferredDuringSchedulingIgnoredDuringExecution, preferred)
	if selector := a.RequiredDuringSchedulingIgnoredDuringExecution; selector != nil && len(required) > 0 {
		if reflect.DeepEqual(selector.NodeSelectorTerms, []corev1.NodeSelectorTerm{{MatchFields: required}}) {
			a.RequiredDuringSchedulingIgnoredDuringExecution = nil
		}
		for i, term := range selector.NodeSelectorTerms {
			selector.NodeSelectorTerms[i].MatchFields = removeOnce(term.MatchFields, required)
		}
	}
	if reflect.ValueOf(*a).IsZero() {
		pod.Affinity.NodeAffinity = nil
	}
	if *pod.Affinity == (corev1.Affinity{}) {
		pod.Affinity = nil
	}
}

// removeOnce removes one occurrence of each element of ours from list. Further occurrences are
// kept, because the pod's author may have written the same entry.
func removeOnce[T any](list, ours []T) []T {
	for _, item := range ours {
		if i := slices.IndexFunc(list, func(e T) bool { return reflect.DeepEqual(e, item) }); i >= 0 {
			list = slices.Delete(list, i, i+1)
		}
	}
	return append([]T(nil), list...)
}
