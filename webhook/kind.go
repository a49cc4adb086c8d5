package webhook

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// kind describes a Kubernetes kind that contains a pod template.
type kind struct {
	apiVersion string
	// template is the field path of the pod template. It is empty for a Pod, which is its own
	// template.
	template []string
	// replicas is the field path of the pod count. If it is empty, the count is 1.
	replicas []string
	// foreign is set for kinds whose rollout strategy is unknown to Remora.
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

// genericKinds lists built-in kinds that are handled like custom resources with a pod template,
// because a higher-level controller replaces their pods. DeploymentConfig is included because
// kompose and old OpenShift templates write it with apiVersion v1.
func genericKinds() []string {
	return []string{"apps/v1 ReplicaSet", "v1 ReplicationController", "v1 DeploymentConfig"}
}

// kindOf returns the location of an object's pod template. Besides the known kinds, it accepts any
// custom resource with a pod template in spec.template, such as an Argo Rollout, a CloneSet or a
// DeploymentConfig. ok is false if no template is found.
func kindOf(o object) (k kind, ok bool) {
	if k, ok = kinds()[o.kind]; ok && k.near(o.apiVersion) {
		return k, true
	}
	if isBuiltInAPI(o.apiVersion) && !slices.Contains(genericKinds(), o.apiVersion+" "+o.kind) || !isPod(get(o.node, "spec", "template")) {
		return kind{}, false
	}
	return kind{apiVersion: o.apiVersion, template: []string{"spec", "template"}, replicas: []string{"spec", "replicas"}, foreign: true}, true
}

// isPod reports whether n is a pod or a pod template.
func isPod(n *yaml.Node) bool {
	containers := get(n, "spec", "containers")
	return containers != nil && containers.Kind == yaml.SequenceNode
}

// isBuiltInAPI reports whether apiVersion is empty or belongs to a built-in Kubernetes group with
// workloads.
func isBuiltInAPI(apiVersion string) bool {
	return apiVersion == "" || slices.Contains([]string{"", "apps", "batch", "extensions"}, group(apiVersion))
}

func group(apiVersion string) string {
	g, _, _ := strings.Cut("/"+apiVersion, "/v")
	return strings.TrimPrefix(g, "/")
}

// near reports whether apiVersion is empty or belongs to the kind's group. A Job from another API
// group, for example, is an unrelated type.
func (k kind) near(apiVersion string) bool {
	return apiVersion == "" || group(apiVersion) == group(k.apiVersion) || group(apiVersion) == "extensions"
}

// checkRemoraKind rejects Remora objects with a misspelled kind or apiVersion. If such a
// VolumeClass were skipped, its volumes could silently get another class with the same name.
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

// checkNonWorkload checks an object that has no pod template to inject. If it still requests
// volumes, its data might silently end up on ephemeral storage. A problem aborts the injection,
// whereas a note does not.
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

// findVolumesAnnotation returns the path of the first annotations map that requests Remora volumes,
// or nil. Labels and other maps are ignored.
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
