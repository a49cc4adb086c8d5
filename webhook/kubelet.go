package webhook

import (
	"fmt"
	"path"

	corev1 "k8s.io/api/core/v1"
)

// KubeletPodsPath is where a privileged sidecar sees the kubelet's pods directory if
// Config.KubeletDir is set. The sidecar removes the kubelet's stale subPath mounts there.
const KubeletPodsPath = "/remora/kubelet-pods"

const kubeletVolume = "remora-kubelet"

// CheckKubeletDir rejects an invalid Config.KubeletDir.
func CheckKubeletDir(dir string) error {
	if dir != "" && (!path.IsAbs(dir) || path.Clean(dir) != dir) {
		return fmt.Errorf("invalid --kubelet-dir %q; allowed: an absolute path without . or .. or a trailing /, "+
			"such as /var/lib/kubelet", dir)
	}
	return nil
}

// kubeletVolumes returns the pod volume for KubeletPodsPath, if there is one. A wrong directory
// keeps the pod from starting, with an event that names it.
func (c Config) kubeletVolumes() []corev1.Volume {
	if c.KubeletDir == "" {
		return nil
	}
	volume := hostPath(kubeletVolume, path.Join(c.KubeletDir, "pods"))
	volume.HostPath.Type = new(corev1.HostPathDirectory)
	return []corev1.Volume{volume}
}

// kubeletMounts returns the sidecar's mounts for the volumes from kubeletVolumes.
func (c Config) kubeletMounts() []corev1.VolumeMount {
	if c.KubeletDir == "" {
		return nil
	}
	return []corev1.VolumeMount{{Name: kubeletVolume, MountPath: KubeletPodsPath,
		MountPropagation: new(corev1.MountPropagationBidirectional)}}
}
