package webhook

import (
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// Workload is an injected workload. It has what a caller such as `remora dev` needs to run the
// pods.
type Workload struct {
	// Namespace is never empty.
	Namespace string
	// Kind is Pod, Deployment, StatefulSet, DaemonSet, Job, CronJob or any other kind with a pod
	// template.
	Kind string
	// Name is the object's name, or its generateName without the trailing dash.
	Name string
	// Replicas is the number of pods: spec.replicas, a Job's parallelism, or otherwise 1. It may be
	// 0.
	Replicas int
	// FirstOrdinal is the ordinal of a StatefulSet's first pod.
	FirstOrdinal int
	// Template holds the pod's annotations, labels and spec after injection.
	Template corev1.PodTemplateSpec
	// Spec is parsed from the template's annotations. It has at least one volume.
	Spec spec.Spec
}

// object is one object of a document: the document itself, or an item of a List.
type object struct {
	node *yaml.Node
	// kind and apiVersion come from the object itself, or from the enclosing typed List.
	kind, apiVersion string
	// place is the position within a List, such as "items[2] ", or empty.
	place string
}

// objects returns the objects of a document, flattening nested Lists.
func objects(root *yaml.Node) []object {
	return appendObjects(nil, object{node: root, kind: text(root, "kind"), apiVersion: text(root, "apiVersion")})
}

func appendObjects(list []object, o object) []object {
	items := get(o.node, "items")
	of, isList := strings.CutSuffix(o.kind, "List")
	if !isList || items == nil || items.Kind != yaml.SequenceNode {
		return append(list, o)
	}
	for i, item := range items.Content {
		child := object{node: item, kind: text(item, "kind"), apiVersion: text(item, "apiVersion"), place: o.place + "items[" + strconv.Itoa(i) + "] "}
		if child.kind == "" && of != "" {
			child.kind, child.apiVersion = of, o.apiVersion
		}
		list = appendObjects(list, child)
	}
	return list
}

// name returns the object's name for messages, as KIND/NAME.
func (o object) name() string {
	name := text(o.node, "metadata", "name")
	if name == "" {
		name = text(o.node, "metadata", "generateName")
	}
	if name == "" {
		name = "(no name)"
	}
	kind := o.kind
	if kind == "" {
		kind = "(no kind)"
	}
	return o.place + kind + "/" + strings.TrimSpace(strings.Trim(strconv.Quote(name), `"`))
}

// integer reads a non-negative integer at path, or returns otherwise if the field is absent.
func integer(n *yaml.Node, otherwise int, path ...string) (int, *spec.Problem) {
	v := get(n, path...)
	if v == nil || v.ShortTag() == "!!null" {
		return otherwise, nil
	}
	i, err := strconv.ParseInt(v.Value, 10, 32)
	if err != nil || i < 0 || v.Kind != yaml.ScalarNode || v.ShortTag() != "!!int" {
		return otherwise, &spec.Problem{Key: strings.Join(path, "."), Value: v.Value, HasValue: v.Kind == yaml.ScalarNode,
			What: "is not a valid pod count", Allowed: "a non-negative integer", Fix: "use, for example, 1"}
	}
	return int(i), nil
}

// rollout rejects strategies that start a new pod before the old pod has stopped. Only one pod can
// own a volume, so the two pods would wait for each other. For a Deployment without a strategy,
// rollout returns the strategy to add, because the Kubernetes default starts the new pod first.
func rollout(o object) (add *yaml.Node, p *spec.Problem) {
	switch group := group(o.apiVersion); {
	case isArgoRollout(o):
		return nil, argoRollout(o)
	case group == "serving.knative.dev":
		return nil, &spec.Problem{Key: "kind", Value: o.kind, HasValue: true,
			What: "is a Knative kind, which starts a new revision before the old one has stopped, " +
				"so the new revision would get empty volumes",
			Allowed: "StatefulSet, Deployment and other workloads that replace their pods one at a time",
			Fix:     "run the containers that need the volume in one of these workloads"}
	case !isBuiltInAPI(o.apiVersion):
		return nil, nil
	}
	var field string
	switch o.kind {
	case "Deployment":
		field = "strategy"
	case "DaemonSet":
		field = "updateStrategy"
	default:
		return nil, nil
	}
	strategy := get(o.node, "spec", field)
	if absent := strategy == nil || strategy.ShortTag() == "!!null" || len(strategy.Content) == 0; absent {
		if o.kind == "Deployment" {
			add = oneByOne()
		}
		return add, nil
	}
	surge := text(strategy, "rollingUpdate", "maxSurge")
	switch kind := text(strategy, "type"); {
	case kind != "RollingUpdate" && kind != "", surge == "0", surge == "0%", surge == "" && o.kind == "DaemonSet":
		return nil, nil
	}
	key := "spec." + field + ".rollingUpdate.maxSurge"
	fix := "set maxSurge: 0"
	if o.kind == "Deployment" {
		fix = "set maxSurge: 0 (and maxUnavailable: 1), or spec.strategy.type: Recreate"
	}
	what := "lets a new pod start before the old pod has stopped, but only one pod can own a volume"
	if surge == "" {
		what = "is missing, and the default 25% " + what
	}
	return nil, &spec.Problem{Key: key, Value: surge, HasValue: surge != "", What: what, Allowed: "0", Fix: fix}
}

func oneByOne() *yaml.Node {
	n, err := fromJSON([]byte(`{"type":"RollingUpdate","rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}`))
	if err != nil {
		panic(err) // the constant is valid JSON
	}
	return n
}
