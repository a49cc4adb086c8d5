package webhook

import (
	"fmt"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/webhook/spec"
)

// resources returns the sidecar's resources from the classes, or small default requests if no class
// sets any. It preserves the pod's QoS class: if the pod would be Guaranteed without the sidecar,
// the sidecar gets equal requests and limits that suffice under load.
func resources(s spec.Spec, p *corev1.PodSpec) corev1.ResourceRequirements {
	if p.Resources != nil && len(p.Resources.Requests)+len(p.Resources.Limits) > 0 {
		// The sidecar shares the pod-level resources, which the containers' requests must not
		// exceed.
		return corev1.ResourceRequirements{}
	}
	r := s.Resources()
	if r.Requests == nil && r.Limits == nil {
		r.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("50m"), corev1.ResourceMemory: resource.MustParse("64Mi")}
	}
	if !guaranteed(p) {
		return r
	}
	same := corev1.ResourceList{}
	for name, busy := range busySidecar(s, p) {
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

// busySidecar returns the resources that a sidecar needs under load, including memory for log data
// that waits to be shipped to the bucket.
func busySidecar(s spec.Spec, p *corev1.PodSpec) corev1.ResourceList {
	memory := *resource.NewQuantity(s.Memory().Default(), resource.BinarySI)
	return corev1.ResourceList{corev1.ResourceCPU: sidecarCPU(p), corev1.ResourceMemory: memory}
}

// sidecarCPU returns a quarter of the CPUs of a Guaranteed pod's application, from half a CPU to four. It
// avoids whole numbers, for which the kubelet's static CPU policy would reserve cores, or reject the pod.
func sidecarCPU(p *corev1.PodSpec) resource.Quantity {
	var application int64
	for i := range p.Containers {
		application += p.Containers[i].Resources.Limits.Cpu().MilliValue()
	}
	milli := min(max(application/4, 500), 4000)
	if milli%1000 == 0 {
		milli -= 10
	}
	return resource.MustParse(fmt.Sprintf("%dm", milli))
}

// guaranteed reports whether every container except the sidecar has CPU and memory limits that
// equal its requests. A missing request defaults to the limit.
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
