package webhook

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/webhook/spec"
)

// memory rejects a memory limit of the classes, or of the whole pod, that is too small for the sidecar.
func (c *checker) memory() {
	if c.pod.Resources != nil {
		c.memoryLimit("spec.resources.limits.memory", c.pod.Resources.Limits, "raise the pod's limit")
	}
	c.memoryLimit("VolumeClass spec.sidecar.resources.limits.memory", resources(c.spec, c.pod).Limits,
		"raise the limit in the class of one of the pod's volumes")
}

// memory rejects a memory limit that the sidecar has received after the injection.
func (v *verifier) memory(key string, have, want corev1.Container) {
	if !have.Resources.Limits.Memory().Equal(*want.Resources.Limits.Memory()) {
		v.memoryLimit(key+".resources.limits.memory", have.Resources.Limits,
			"set spec.sidecar.resources.limits.memory in the pod's VolumeClasses, or raise the default of the "+
				"namespace's LimitRange")
	}
}

func (c *checker) memoryLimit(key string, limits corev1.ResourceList, fix string) {
	needs := c.spec.Memory()
	least := resource.NewQuantity(needs.Minimum(), resource.BinarySI)
	if limit := limits.Memory(); needs.Volumes > 0 && limit.Sign() > 0 && limit.Cmp(*least) < 0 {
		c.bad(key, limit.String(), "is too small for a sidecar with "+describeVolumes(c.spec), "at least "+least.String(), fix)
	}
}

func describeVolumes(s spec.Spec) string {
	needs, text := s.Memory(), "1 volume"
	if needs.Volumes > 1 {
		text = fmt.Sprintf("%d volumes", needs.Volumes)
	}
	if needs.Shipped > 0 {
		text += fmt.Sprintf(" (%d with log shipping)", needs.Shipped)
	}
	return text
}
