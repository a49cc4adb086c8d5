package pvc

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Use is a pod's use of a claim of any driver.
type Use struct {
	Volume string // name of the pod volume
	// Claim is the claim's name. For a generic ephemeral volume it is valid only once the pod has a
	// name.
	Claim    string
	ReadOnly bool
	Device   bool                                  // a container has the claim in its volumeDevices
	Template *corev1.PersistentVolumeClaimTemplate // set for a generic ephemeral volume
}

// Uses returns the claims that the pod's containers use. Like the kubelet, it ignores claims that
// no container refers to, and counts a claim that two pod volumes name once.
func Uses(pod *corev1.Pod) (all []Use) {
	referenced, devices := map[string]bool{}, map[string]bool{}
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for _, m := range c.VolumeMounts {
			referenced[m.Name] = true
		}
		for _, d := range c.VolumeDevices {
			referenced[d.Name], devices[d.Name] = true, true
		}
	}
	for _, v := range pod.Spec.Volumes {
		use := Use{Volume: v.Name, Device: devices[v.Name]}
		switch {
		case !referenced[v.Name]:
			continue
		case v.PersistentVolumeClaim != nil:
			use.Claim, use.ReadOnly = v.PersistentVolumeClaim.ClaimName, v.PersistentVolumeClaim.ReadOnly
		case v.Ephemeral != nil && v.Ephemeral.VolumeClaimTemplate != nil:
			use.Claim, use.Template = pod.Name+"-"+v.Name, v.Ephemeral.VolumeClaimTemplate
		default:
			continue
		}
		if i := slices.IndexFunc(all, func(other Use) bool { return other.Claim == use.Claim }); i >= 0 {
			all[i].ReadOnly = all[i].ReadOnly && use.ReadOnly
		} else {
			all = append(all, use)
		}
	}
	return all
}

// Writes reports whether a container of a pod can change the named claim.
func Writes(pod *corev1.PodSpec, claim string) bool {
	return slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool {
		source := v.PersistentVolumeClaim
		if source == nil || source.ClaimName != claim || source.ReadOnly {
			return false
		}
		return slices.ContainsFunc(slices.Concat(pod.InitContainers, pod.Containers), func(c corev1.Container) bool {
			return slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name && !m.ReadOnly }) ||
				slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == v.Name })
		})
	})
}
