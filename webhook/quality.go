package webhook

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/webhook/spec"
)

// resources are those of the classes; where none says anything, enough to start with. They leave the pod in its class of quality (QoS): where it would be
// Guaranteed without the sidecar, the sidecar's limits are its requests, and enough for a busy one.
func resources(s spec.Spec, p *corev1.PodSpec) corev1.ResourceRequirements {
	if p.Resources != nil && len(p.Resources.Requests)+len(p.Resources.Limits) > 0 {
		return corev1.ResourceRequirements{} // the pod's author has said what all of it may use, and its containers may ask for no more
	}
	r := s.Resources()
	if r.Requests == nil && r.Limits == nil {
		r.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("50m"), corev1.ResourceMemory: resource.MustParse("64Mi")}
	}
	if !guaranteed(p) {
		return r
	}
	same := corev1.ResourceList{}
	for name, busy := range busySidecar(s) {
		limit, limited := r.Limits[name]
		if request := r.Requests[name]; !limited {
			if limit = busy; request.Cmp(limit) > 0 {
				limit = request
			}
		}
		same[name] = limit
	}
	return corev1.ResourceRequirements{Requests: same, Limits: same.DeepCopy()}
}

// busySidecar is what one needs under load, also while shipped logs wait in its memory for the bucket.
func busySidecar(s spec.Spec) corev1.ResourceList {
	memory := resource.MustParse("256Mi")
	for _, v := range s.Served() {
		if v.Ship > 0 {
			memory.Add(resource.MustParse("128Mi"))
		}
	}
	return corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("500m"), corev1.ResourceMemory: memory}
}

// guaranteed says whether a pod has limits for processor and memory in every container but the sidecar, and requests that are the same. A limit without a
// request is both.
func guaranteed(p *corev1.PodSpec) bool {
	all := true
	eachContainer(p, func(list string, c *container) {
		if list == "ephemeralContainers" || list == "initContainers" && c.Name == ContainerName {
			return
		}
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			limit, limited := c.Resources.Limits[name]
			request, requested := c.Resources.Requests[name]
			all = all && limited && limit.Sign() > 0 && (!requested || request.Cmp(limit) == 0)
		}
	})
	return all
}
