package cluster

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/volume/pvc"
)

// pendingClaims returns the names of the claims that wait for Remora to provision them, by namespace.
func (p *checker) pendingClaims(ctx context.Context) map[string][]string {
	var claims corev1.PersistentVolumeClaimList
	if _, err := p.read(ctx, "/api/v1/persistentvolumeclaims", &claims); err != nil {
		p.reportUnreadable("claims", err)
	}
	pending := map[string][]string{}
	for _, c := range claims.Items {
		if c.Spec.VolumeName == "" && c.Annotations["volume.kubernetes.io/storage-provisioner"] == pvc.Driver {
			pending[c.Namespace] = append(pending[c.Namespace], c.Name)
		}
	}
	return pending
}
