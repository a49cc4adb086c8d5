package webhook

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/webhook/spec"
)

// work holds the state for injecting one object.
type work struct {
	*injector
	object
	kind     kind
	problems []spec.Problem
	notes    []spec.Problem
	changed  bool
	// devClaims lists the pod volumes whose annotations dev mode has derived from a claim.
	devClaims []string
	// devShared holds the claim of each such volume that is shared across nodes.
	devShared map[string]string
}

// run parses, checks and patches the object, as outlined in the package comment.
func (w *work) run() {
	w.misplaced()
	node := get(w.node, w.kind.template...)
	if node == nil || node.Kind != yaml.MappingNode {
		return
	}
	annotations, unquoted := w.annotations(get(node, "metadata", "annotations"))
	_, injected := annotations[spec.KeyStatus]
	optedOut := text(node, "metadata", "labels", spec.KeyInject) == "false"
	if (!spec.Wanted(annotations) || optedOut) && !injected && len(w.options.Provisioned) == 0 {
		// An unquoted false is not a valid opt-out, because Kubernetes rejects non-string
		// annotations.
		w.problems = append(w.problems, unquoted...)
		return
	}
	written := maps.Clone(annotations)
	s, problems := spec.Spec{}, []spec.Problem(nil)
	if !optedOut && spec.Wanted(annotations) {
		w.sizes(node, annotations)
		s, problems = spec.Parse(annotations, w.classes, w.unnamedClass(node))
		w.addClaimSizeHints(node, problems)
		problems = slices.Concat(problems, checkFrom(s, w.options.Mode), w.markShared(s))
	}
	s = s.WithProvisioned(w.options.Provisioned, w.classes)
	for _, p := range unquoted {
		if !slices.ContainsFunc(problems, func(other spec.Problem) bool { return other.Key == p.Key }) {
			// Suggest quoting only if the value has no other problem, because quoting alone would
			// not fix it.
			problems = append(problems, p)
		}
	}
	w.problems = append(w.problems, problems...)
	t, ok := w.template(node, annotations)
	if !ok {
		return
	}
	w.problems = append(w.problems, Check(t, claims(w.node), s, w.options.Mode)...)
	w.ofStatefulSet(t, s)
	strategy, problem := rollout(w.object)
	if problem != nil && len(s.Volumes) > 0 {
		w.problems = append(w.problems, *problem)
	}
	done := w.workload(t, s)
	w.shared(t, s, done.Replicas)
	w.checkClaims(t, s)
	if len(w.problems) > 0 {
		return
	}
	live := Live{Keep: w.options.Place != nil && w.object.kind == "Pod"}
	if w.options.Place != nil && w.object.kind == "Pod" && !s.Empty() {
		live.Nodes, w.problems = w.options.Place(done)
		if len(w.problems) > 0 {
			return
		}
		if w.options.Prefer != nil {
			live.Preference = w.options.Prefer()
		}
	}
	live.Claims = w.templates(s, readStatus(annotations))
	if len(w.problems) > 0 {
		return
	}
	done.Template = Patch(t, s, w.options.Mode, w.options.Config, live)
	t.Annotations = written
	w.write(node, t, done.Template)
	if len(s.Volumes) == 0 {
		return
	}
	if strategy != nil {
		set(get(w.node, "spec"), "strategy", strategy)
		w.changed = true
	}
	w.result.Workloads = append(w.result.Workloads, done)
	if w.kind.foreign && w.object.kind != "Rollout" {
		w.notes = append(w.notes, spec.Problem{Key: "kind", Value: w.object.kind, HasValue: true,
			What: "is injected at spec.template, but its rollout strategy is unknown; " +
				"a new pod waits until the old pod has stopped",
			Fix: "if possible, configure the workload to stop the old pod before starting a new one"})
	}
}

// unnamedClass returns the class for volumes without a class annotation. It decodes only the two
// pod fields that it needs, because errors in the rest of the template are reported later.
func (w *work) unnamedClass(template *yaml.Node) string {
	var pod corev1.PodSpec
	if s := get(template, "spec"); s != nil && s.Kind == yaml.MappingNode {
		fields := &yaml.Node{Kind: yaml.MappingNode, Content: slices.Concat(pick(s, "hostNetwork"), pick(s, "hostUsers"))}
		if data, err := toJSON(fields); err == nil {
			_ = json.Unmarshal(data, &pod)
		}
	}
	return UnnamedClass(w.options.Mode, &pod, w.hasDefault)
}

// misplaced rejects Remora annotations that are on the workload instead of its pod template, where
// they would be ignored silently.
func (w *work) misplaced() {
	metas := [][]string{{"metadata", "annotations"}}
	switch w.object.kind {
	case "Pod":
		return
	case "CronJob":
		metas = append(metas, []string{"spec", "jobTemplate", "metadata", "annotations"})
	}
	pod := get(w.node, append(slices.Clone(w.kind.template), "metadata", "annotations")...)
	for _, path := range metas {
		n := get(w.node, path...)
		for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
			// Allow an identical annotation in both places, because Kustomize and Helm charts write
			// common annotations to both.
			if key := n.Content[i].Value; spec.Ours(key) && (get(pod, key) == nil || text(pod, key) != n.Content[i+1].Value) {
				right := strings.Join(w.kind.template, ".") + ".metadata.annotations"
				w.problems = append(w.problems, spec.Problem{Key: strings.Join(path, ".") + "[" + key + "]", Value: n.Content[i+1].Value, HasValue: true,
					What: "is set on the workload, where it has no effect", Allowed: "Remora annotations in " + right,
					Fix: "move it to " + right})
			}
		}
	}
}

// annotations decodes the annotations. It reports Remora annotations with unquoted values such as 5
// or false, because Kubernetes accepts only strings.
func (w *work) annotations(n *yaml.Node) (all map[string]string, unquoted []spec.Problem) {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil, nil
	}
	all = map[string]string{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, v := n.Content[i].Value, n.Content[i+1]
		all[key] = v.Value
		if spec.Ours(key) && (v.Kind != yaml.ScalarNode || v.ShortTag() != "!!str" || v.Style == 0 && needsQuoting(v.Value)) {
			unquoted = append(unquoted, spec.Problem{Key: key, Value: v.Value, HasValue: v.Kind == yaml.ScalarNode, What: "is not parsed as a string by Kubernetes",
				Allowed: "a string", Fix: "quote the value: " + spec.Quote(v.Value)})
		}
	}
	return all, unquoted
}

// template decodes the pod template.
func (w *work) template(node *yaml.Node, annotations map[string]string) (t corev1.PodTemplateSpec, ok bool) {
	where := strings.Join(append(slices.Clone(w.kind.template), "spec"), ".")
	data, err := toJSONFor(t, &yaml.Node{Kind: yaml.MappingNode, Content: pick(node, "spec")})
	if err == nil {
		err = kjson.Unmarshal(data, &t)
	}
	if err != nil {
		w.problems = append(w.problems, spec.Problem{Key: where, What: "is not a valid pod spec: " + strings.TrimPrefix(err.Error(), "json: "),
			Allowed: "the fields of a PodSpec", Fix: "correct the field"})
		return t, false
	}
	if labels := get(node, "metadata", "labels"); labels != nil && labels.Kind == yaml.MappingNode {
		t.Labels = map[string]string{}
		for i := 0; i+1 < len(labels.Content); i += 2 {
			t.Labels[labels.Content[i].Value] = labels.Content[i+1].Value
		}
	}
	t.Annotations = annotations
	return t, true
}

func pick(n *yaml.Node, key string) []*yaml.Node {
	if i := keyIndex(n, key); i >= 0 {
		return n.Content[i : i+2]
	}
	return nil
}

// workload decodes and validates the fields around the template: namespace, name and pod count.
func (w *work) workload(t corev1.PodTemplateSpec, s spec.Spec) Workload {
	out := Workload{Kind: w.object.kind, Namespace: text(w.node, "metadata", "namespace"), Name: text(w.node, "metadata", "name"), Replicas: 1, Template: t, Spec: s}
	bad := func(key, value, what, allowed, fix string) {
		w.problems = append(w.problems, spec.Problem{Key: key, Value: value, HasValue: true, What: what, Allowed: allowed, Fix: fix})
	}
	if out.Namespace == "" {
		out.Namespace = corev1.NamespaceDefault
	}
	if len(validation.IsDNS1123Label(out.Namespace)) > 0 {
		bad("metadata.namespace", out.Namespace, "is not a DNS label", "lowercase letters, digits and -", "correct the name")
	}
	if prefix := text(w.node, "metadata", "generateName"); out.Name == "" && prefix != "" {
		out.Name = strings.TrimRight(prefix, "-.")
	}
	if len(validation.IsDNS1123Subdomain(out.Name)) > 0 {
		bad("metadata.name", out.Name, "is not a valid name",
			"a DNS subdomain: lowercase letters, digits, - and .", "correct the name")
	}
	count := func(to *int, otherwise int, path ...string) {
		n, problem := integer(w.node, otherwise, path...)
		if *to = n; problem != nil {
			w.problems = append(w.problems, *problem)
		}
	}
	if len(w.kind.replicas) > 0 {
		count(&out.Replicas, 1, w.kind.replicas...)
	}
	if w.object.kind == "StatefulSet" {
		count(&out.FirstOrdinal, 0, "spec", "ordinals", "start")
	}
	return out
}

// write applies the difference between before and after to the template in the document.
func (w *work) write(node *yaml.Node, before, after corev1.PodTemplateSpec) {
	b, a := tree(before), tree(after)
	if same(b, a) {
		return
	}
	w.changed = true
	if before.Annotations[spec.KeyStatus] != after.Annotations[spec.KeyStatus] {
		// Remove previously injected annotations first, so that their order does not depend on
		// earlier injections.
		for _, key := range append(readStatus(before.Annotations).Annotations, spec.KeyStatus) {
			remove(get(node, "metadata", "annotations"), key)
			remove(get(b, "metadata", "annotations"), key)
		}
	}
	apply(node, b, a)
}

// tree converts the parts of a template that injection may change into a node tree, with keys in
// struct field order.
func tree(t corev1.PodTemplateSpec) *yaml.Node {
	type meta struct {
		Labels      map[string]string `json:"labels,omitempty"`
		Annotations map[string]string `json:"annotations,omitempty"`
	}
	data, err := json.Marshal(struct {
		Metadata meta           `json:"metadata"`
		Spec     corev1.PodSpec `json:"spec"`
	}{meta{t.Labels, t.Annotations}, t.Spec})
	if err != nil {
		panic(err) // marshaling Kubernetes types cannot fail
	}
	n, err := fromJSON(data)
	if err != nil {
		panic(err) // the output of Marshal is valid JSON
	}
	return n
}
