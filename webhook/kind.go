package webhook

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// kind is a kind of object that has pods in it.
type kind struct {
	apiVersion string
	// template is the path of the pod template; empty for a Pod, which is one.
	template []string
	// replicas is the path of the number of pods; empty for 1.
	replicas []string
	// foreign says that how its pods are exchanged is not known here.
	foreign bool
}

func kinds() map[string]kind {
	template := []string{"spec", "template"}
	return map[string]kind{
		"Pod":         {apiVersion: "v1"},
		"Deployment":  {apiVersion: "apps/v1", template: template, replicas: []string{"spec", "replicas"}},
		"StatefulSet": {apiVersion: "apps/v1", template: template, replicas: []string{"spec", "replicas"}},
		"DaemonSet":   {apiVersion: "apps/v1", template: template},
		"Job":         {apiVersion: "batch/v1", template: template, replicas: []string{"spec", "parallelism"}},
		"CronJob":     {apiVersion: "batch/v1", template: []string{"spec", "jobTemplate", "spec", "template"}},
	}
}

// others are kinds of Kubernetes that have a pod template as any controller may: what makes them exchanges their pods. kompose and old templates of
// OpenShift write its DeploymentConfig as one of them.
func genericKinds() []string {
	return []string{"apps/v1 ReplicaSet", "v1 ReplicationController", "v1 DeploymentConfig"}
}

// kindOf returns where an object has its pods. Besides the kinds above these are all with a pod template in spec.template, whoever defined
// them: an Argo Rollout, a CloneSet, a DeploymentConfig. ok is false where none is found.
func kindOf(o object) (k kind, ok bool) {
	if k, ok = kinds()[o.kind]; ok && k.near(o.apiVersion) {
		return k, true
	}
	if isBuiltInAPI(o.apiVersion) && !slices.Contains(genericKinds(), o.apiVersion+" "+o.kind) || !isPod(get(o.node, "spec", "template")) {
		return kind{}, false
	}
	return kind{apiVersion: o.apiVersion, template: []string{"spec", "template"}, replicas: []string{"spec", "replicas"}, foreign: true}, true
}

// isPod says whether n is a pod or a template of one.
func isPod(n *yaml.Node) bool {
	containers := get(n, "spec", "containers")
	return containers != nil && containers.Kind == yaml.SequenceNode
}

// own says whether an apiVersion is one of Kubernetes itself that has workloads, or none.
func isBuiltInAPI(apiVersion string) bool {
	return apiVersion == "" || slices.Contains([]string{"", "apps", "batch", "extensions"}, group(apiVersion))
}

func group(apiVersion string) string {
	g, _, _ := strings.Cut("/"+apiVersion, "/v")
	return strings.TrimPrefix(g, "/")
}

// near says whether an apiVersion is of the kind's group, or of none: a Job of another group is another thing.
func (k kind) near(apiVersion string) bool {
	return apiVersion == "" || group(apiVersion) == group(k.apiVersion) || group(apiVersion) == "extensions"
}

// misspelt refuses an object of Remora's own API that is none: a class that is not read leaves its volumes with another of its name.
func checkRemoraKind(o object) *spec.Problem {
	known := []string{v1alpha1.KindVolumeClass, v1alpha1.KindVolume, v1alpha1.KindSnapshot, v1alpha1.KindSnapshotSchedule}
	switch {
	case (o.kind == v1alpha1.KindVolumeClass || o.kind == v1alpha1.KindSnapshotSchedule) && !strings.Contains(o.apiVersion, "/"):
		return &spec.Problem{Key: "apiVersion", Value: o.apiVersion, HasValue: true,
			What: "does not define the kind " + o.kind, Allowed: v1alpha1.APIVersion, Fix: "use " + v1alpha1.APIVersion}
	case group(o.apiVersion) != v1alpha1.Group || slices.Contains(known, strings.TrimSuffix(o.kind, "List")):
		return nil
	}
	p := &spec.Problem{Key: "kind", Value: o.kind, HasValue: true, What: "is not a kind of " + o.apiVersion, Allowed: strings.Join(known, ", "), Fix: "correct the kind"}
	if near := spec.Nearest(o.kind, known); near != "" {
		p.Fix = "use " + near
	}
	return p
}

// missed says what to tell of an object that has no pods to inject, and yet asks for volumes: their data would go where it is not kept. The
// problem stops everything, the note does not.
func checkNonWorkload(o object) (problem, note *spec.Problem) {
	path := findVolumesAnnotation(o.node, nil)
	if path == nil {
		return nil, nil
	}
	if isBuiltInAPI(o.apiVersion) && (isPod(o.node) || isPod(get(o.node, "spec", "template"))) {
		var names []string
		for name := range kinds() {
			names = append(names, name)
		}
		slices.Sort(names)
		p := &spec.Problem{Key: "kind", Value: o.kind, HasValue: o.kind != "",
			What: "is not a Kubernetes workload kind", Allowed: strings.Join(names, ", "), Fix: "correct the kind"}
		if near := spec.Nearest(o.kind, names); near != "" {
			p.Fix = "use " + near
		}
		if o.kind == "" {
			p.What = "is missing"
		}
		return p, nil
	}
	return nil, &spec.Problem{Key: strings.Join(path, "."),
		What:    "requests volumes, but the object has no pod template and is left unchanged",
		Allowed: "annotations on a pod, or on a pod template in spec.template",
		Fix: "none if a controller copies the annotations to its pods and the cluster's webhook injects them; " +
			"otherwise annotate the pods"}
}

// asking returns the path of the first annotations that ask for volumes, nil if none do. Labels and the like do not.
func findVolumesAnnotation(n *yaml.Node, path []string) []string {
	if n == nil {
		return nil
	}
	for i, child := range n.Content {
		below := path
		if n.Kind == yaml.MappingNode {
			if i%2 == 0 {
				continue
			}
			below = append(slices.Clone(path), n.Content[i-1].Value)
			if n.Content[i-1].Value == "annotations" && get(child, spec.KeyVolumes) != nil {
				return below
			}
		}
		if found := findVolumesAnnotation(child, below); found != nil {
			return found
		}
	}
	return nil
}
