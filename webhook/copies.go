package webhook

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// UnnamedClass is the class of a pod's volumes that name none: three copies where there can be three, unless
// the administrator has made a class called default.
func UnnamedClass(m Mode, pod *corev1.PodSpec, hasDefault bool) string {
	if hasDefault || singleReplicaReason(m, pod) != "" {
		return spec.DefaultClass
	}
	return spec.ReplicatedClass
}

// oneCopyOnly names what keeps a pod from having copies on other nodes; "" if nothing does.
func singleReplicaReason(m Mode, pod *corev1.PodSpec) string {
	switch m {
	case Privileged:
		return "privileged mode"
	case Node:
		return spec.OneCopyOnly(pod)
	}
	return ""
}

// Preference is where a pod had better run whose volumes have copies on several nodes.
type Preference struct {
	Preferred []string `json:"preferred,omitempty"` // nodes with a copy: nothing has to be fetched there
	Avoided   []string `json:"avoided,omitempty"`   // nodes that could not give the volumes
}

// VolumesOf are the names of an injected pod's volumes, by its annotations.
func VolumesOf(annotations map[string]string) []string { return readStatus(annotations).Volumes }

// AvoidedBy are the nodes that an injected pod was kept from, by its annotations.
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

// prefer adds a preference to what a pod's author asked for.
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
			if !isEmptyTerm(term) { // which matches nothing
				selector.NodeSelectorTerms[i].MatchFields = append(term.MatchFields, required...)
			}
		}
	} else if len(required) > 0 {
		a.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: required}}}
	}
}

// unprefer takes that away again.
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

// lessOnce is a list without one of each of ours: the author may have written the same.
func removeOnce[T any](list, ours []T) []T {
	for _, item := range ours {
		if i := slices.IndexFunc(list, func(e T) bool { return reflect.DeepEqual(e, item) }); i >= 0 {
			list = slices.Delete(list, i, i+1)
		}
	}
	return append([]T(nil), list...)
}

// passMeshes lets the sidecar reach keepers past the proxy of a service mesh, which may start after it, and
// takes away what an earlier injection added. It returns the annotations to which it has added the port.
func bypassServiceMesh(t *corev1.PodTemplateSpec, s spec.Spec, m Mode, old status) (added []string) {
	port := strconv.Itoa(v1alpha1.PeerPort)
	needed := m == Node && slices.ContainsFunc(s.Volumes, func(v spec.Volume) bool { return v.Replicas > 1 })
	for _, key := range []string{"config.linkerd.io/skip-outbound-ports", "traffic.sidecar.istio.io/excludeOutboundPorts"} {
		ports := strings.FieldsFunc(t.Annotations[key], func(r rune) bool { return r == ',' || r == ' ' })
		switch ours, has := slices.Contains(old.Annotations, key), slices.Contains(ports, port); {
		case needed && !has:
			t.Annotations[key], added = strings.Join(append(ports, port), ","), append(added, key)
		case needed && ours:
			added = append(added, key)
		case ours:
			if t.Annotations[key] = strings.Join(removeOnce(ports, []string{port}), ","); t.Annotations[key] == "" {
				delete(t.Annotations, key)
			}
		}
	}
	return added
}
