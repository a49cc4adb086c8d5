package webhook

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// granted holds the defaults that the API server applies to a pod's containers after the first
// injection. A reinjection must preserve them.
type granted struct {
	resources corev1.ResourceRequirements
	user      *int64
}

// grants reads those defaults from a previously injected sidecar. They need no validation, because
// a pod's author may set the same fields on any container.
func grants(p corev1.PodSpec) (g granted) {
	i := slices.IndexFunc(p.InitContainers, func(c corev1.Container) bool { return c.Name == ContainerName })
	if i < 0 {
		return g
	}
	g.resources = p.InitContainers[i].Resources
	// nobodyID was set by an earlier injection, not by the cluster, so it is not preserved.
	if sc := p.InitContainers[i].SecurityContext; sc != nil && sc.RunAsUser != nil && *sc.RunAsUser != nobodyID {
		g.user = sc.RunAsUser
	}
	return g
}

// keep copies the settings that the injector leaves unset to the new sidecar, such as LimitRange
// defaults and the namespace's user ID.
func (g granted) keep(c *corev1.Container) {
	if sc := c.SecurityContext; sc != nil && sc.RunAsUser == nil {
		sc.RunAsUser = g.user
	}
	for name, limit := range g.resources.Limits {
		request, requested := c.Resources.Requests[name]
		if _, ours := c.Resources.Limits[name]; ours || requested && request.Cmp(limit) > 0 {
			continue
		}
		if c.Resources.Limits == nil {
			c.Resources.Limits = corev1.ResourceList{}
		}
		c.Resources.Limits[name] = limit
	}
	for name, request := range g.resources.Requests {
		limit, limited := c.Resources.Limits[name]
		if _, ours := c.Resources.Requests[name]; ours || limited && request.Cmp(limit) > 0 {
			continue
		}
		if c.Resources.Requests == nil {
			c.Resources.Requests = corev1.ResourceList{}
		}
		c.Resources.Requests[name] = request
	}
}
