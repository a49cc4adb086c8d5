package claims

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestProvisioningOfSharedClaims(t *testing.T) {
	provision := func(mode corev1.PersistentVolumeAccessMode, parameters map[string]string) *world {
		w := newWorld(t)
		w.StorageClasses[0].Parameters = parameters
		w.addClaim("data").Spec.AccessModes[0] = mode
		w.settle()
		return w
	}
	cluster := map[string]string{"sharing": "cluster"}
	require.True(t, provision(corev1.ReadWriteMany, cluster).Volumes[0].Shared())
	require.False(t, provision(corev1.ReadWriteOnce, cluster).Volumes[0].Shared())
	require.False(t, provision(corev1.ReadWriteMany, map[string]string{"sharing": "node"}).Volumes[0].Shared())

	block := provision(corev1.ReadWriteMany, map[string]string{"sharing": "cluster", "mode": "block"})
	require.Empty(t, block.Volumes)
	require.Contains(t, block.events["ProvisioningFailed"], "is not supported in mode block")

	plain := provision(corev1.ReadWriteMany, nil)
	require.Empty(t, plain.Volumes)
	require.Regexp(t, `"ReadWriteMany".*fix: .*StorageClass remora-shared`, plain.events["ProvisioningFailed"])
}
