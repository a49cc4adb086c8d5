package node_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/block"
	"github.com/remora-storage/remora/internal/cluster/node"
)

func asDevice(b boundClaim) {
	b.volume.Spec.FS, b.claim.Spec.VolumeMode = v1alpha1.FSNone, new(corev1.PersistentVolumeBlock)
}

func (r *rig) devicePod() *corev1.Pod {
	r.provision(asDevice)
	p := r.claimPod("p", "n1")
	p.Spec.Containers = []corev1.Container{{VolumeDevices: []corev1.VolumeDevice{{Name: "data"}}}}
	r.api.put(podPath(p.Namespace, p.Name), p)
	return p
}

func TestAPluginCrashLosesAnUnservedDevice(t *testing.T) {
	r := newRig(t, nil)
	p := r.devicePod()
	require.NoError(t, r.publishClaim(p))
	r.plugin.kill()
	r.start()
	sidecar := r.startClaimPod(p)
	r.eventually("the event", func() bool { return contains(r.api.reasons(p.Name), "DeviceLost") })
	require.InDelta(t, 1, r.metric("remora_node_lost_devices_total"), 0)
	size, err := block.RawSize(r.target(p, pvName))
	require.NoError(t, err)
	require.Zero(t, size)

	sidecar.kill()
	r.unpublish(p, pvName, "remora-disks")
	require.Empty(t, r.mounts())
	require.NoFileExists(t, r.target(p, pvName))
}

func TestNoBlockVolumesRefusesDevices(t *testing.T) {
	r := newRig(t, func(cfg *node.Config) { cfg.NoBlockVolumes = true })
	require.ErrorContains(t, r.publishClaim(r.devicePod()), "--no-block-volumes")
	require.Empty(t, r.mounts())
}
