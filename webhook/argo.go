package webhook

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

func isArgoRollout(o object) bool { return group(o.apiVersion) == "argoproj.io" && o.kind == "Rollout" }

// argoRollout rejects Argo Rollout strategies that run old and new pods at the same time.
func argoRollout(o object) *spec.Problem {
	const overlap = "a new pod would start before the old pod has stopped, but only one pod can own a volume"
	const allowed = "a canary with maxSurge: 0 and no trafficRouting"
	strategy := get(o.node, "spec", "strategy")
	has := func(path ...string) bool {
		n := get(strategy, path...)
		return n != nil && n.ShortTag() != "!!null"
	}
	switch surge := text(strategy, "canary", "maxSurge"); {
	case has("blueGreen"):
		return &spec.Problem{Key: "spec.strategy.blueGreen", What: "runs two revisions at once: " + overlap,
			Allowed: allowed, Fix: "replace it with canary: {maxSurge: 0, maxUnavailable: 1}"}
	case has("canary", "trafficRouting"):
		return &spec.Problem{Key: "spec.strategy.canary.trafficRouting",
			What: "makes Argo ignore maxSurge: " + overlap, Allowed: allowed, Fix: "remove trafficRouting"}
	case surge != "0" && surge != "0%":
		return &spec.Problem{Key: "spec.strategy.canary.maxSurge", Value: surge, HasValue: surge != "",
			What: "is not 0: " + overlap, Allowed: "0",
			Fix: "set maxSurge: 0 and maxUnavailable: 1 in spec.strategy.canary"}
	}
	return nil
}

// checkWorkloadRefs applies argoRollout to Rollouts whose workloadRef points to an injected
// workload.
func (in *injector) checkWorkloadRefs(f File, docs []*document) {
	for _, d := range docs {
		for _, o := range objects(d.root) {
			ref := get(o.node, "spec", "workloadRef")
			referred := func(w Workload) bool {
				return w.Kind == text(ref, "kind") && w.Name == text(ref, "name") &&
					w.Namespace == cmp.Or(text(o.node, "metadata", "namespace"), corev1.NamespaceDefault)
			}
			if !isArgoRollout(o) || !slices.ContainsFunc(in.result.Workloads, referred) {
				continue
			}
			if p := argoRollout(o); p != nil {
				in.bad(f, d, o.name(), *p)
			}
		}
	}
}
