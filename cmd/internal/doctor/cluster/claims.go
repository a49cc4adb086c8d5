package cluster

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/volume/pvc"
)

// pendingClaims returns the names of the claims that wait for Remora to provision them, by namespace.
func (p *checker) pendingClaims(ctx context.Context) map[string][]string {
	pending := map[string][]string{}
	err := each(ctx, p.api, "/api/v1/persistentvolumeclaims", func(c *corev1.PersistentVolumeClaim) {
		if c.Spec.VolumeName == "" && c.Annotations["volume.kubernetes.io/storage-provisioner"] == pvc.Driver {
			pending[c.Namespace] = append(pending[c.Namespace], c.Name)
		}
	})
	if err != nil {
		p.reportUnreadable("claims", err)
	}
	return pending
}
