package webhook

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	corev1 "k8s.io/api/core/v1"
)

// selinuxCategories is the number of categories from which container runtimes choose.
const selinuxCategories = 1024

// SELinuxLevelOf derives an SELinux level from the name of a namespace. Like the levels that container
// runtimes choose, it has two categories, so it dominates none of them.
func SELinuxLevelOf(namespace string) string {
	sum := sha256.Sum256([]byte(namespace))
	first := binary.BigEndian.Uint32(sum[:]) % selinuxCategories
	second := (first + 1 + binary.BigEndian.Uint32(sum[4:])%(selinuxCategories-1)) % selinuxCategories
	return fmt.Sprintf("s0:c%d,c%d", min(first, second), max(first, second))
}

// defaultSELinuxLevel gives a pod a level, unless it has one. A runtime otherwise chooses a random level
// for each pod, and relabels a same-node claim's replica so that only the newest pod can access it.
func defaultSELinuxLevel(p *corev1.PodSpec, level string) {
	p.SecurityContext = cmp.Or(p.SecurityContext, &corev1.PodSecurityContext{})
	p.SecurityContext.SELinuxOptions = cmp.Or(p.SecurityContext.SELinuxOptions, &corev1.SELinuxOptions{})
	p.SecurityContext.SELinuxOptions.Level = cmp.Or(p.SecurityContext.SELinuxOptions.Level, level)
}
