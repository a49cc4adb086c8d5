package bundle

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

const (
	labelName       = "app.kubernetes.io/name"
	componentPrefix = "remora-"
)

// isComponent reports whether labels are those of one of Remora's own pods or workloads.
func isComponent(labels map[string]string) bool {
	name, ok := strings.CutPrefix(labels[labelName], componentPrefix)
	return ok && slices.Contains([]string{"webhook", "controller", "node", "keeper", "bucket", "guard"}, name)
}

// isOurs reports whether a container of a pod with these labels runs Remora.
func isOurs(labels map[string]string, container string) bool {
	return container == webhook.ContainerName || isComponent(labels) && labels[labelName] == componentPrefix+container
}

// concernsRemora reports whether a pod is a component, has a sidecar, or may need one.
func concernsRemora(pod *corev1.Pod) bool {
	return isComponent(pod.Labels) || pod.Annotations[spec.KeyVolumes] != "" || pod.Annotations[spec.KeyStatus] != "" ||
		pod.Status.Phase == corev1.PodPending && len(pvc.Uses(pod)) > 0
}

// safePod returns the fields of a pod that explain its scheduling, mounts and restarts. It lists the
// fields to keep, so that a field that Kubernetes adds stays out.
func safePod(pod *corev1.Pod) *corev1.Pod {
	s, status := pod.Spec, pod.Status
	safe := &corev1.Pod{TypeMeta: pod.TypeMeta, ObjectMeta: pod.ObjectMeta,
		Spec: corev1.PodSpec{NodeName: s.NodeName, NodeSelector: s.NodeSelector, Affinity: s.Affinity, Tolerations: s.Tolerations,
			TopologySpreadConstraints: s.TopologySpreadConstraints, SchedulingGates: s.SchedulingGates, SchedulerName: s.SchedulerName,
			PriorityClassName: s.PriorityClassName, RuntimeClassName: s.RuntimeClassName, RestartPolicy: s.RestartPolicy,
			TerminationGracePeriodSeconds: s.TerminationGracePeriodSeconds, HostNetwork: s.HostNetwork, HostUsers: s.HostUsers,
			SecurityContext: s.SecurityContext, Resources: s.Resources,
			InitContainers: safeContainers(pod, s.InitContainers), Containers: safeContainers(pod, s.Containers)},
		Status: corev1.PodStatus{Phase: status.Phase, Reason: status.Reason, Conditions: status.Conditions, StartTime: status.StartTime,
			HostIP: status.HostIP, PodIPs: status.PodIPs, QOSClass: status.QOSClass,
			InitContainerStatuses: safeStatuses(pod, status.InitContainerStatuses),
			ContainerStatuses:     safeStatuses(pod, status.ContainerStatuses)}}
	for _, v := range s.Volumes {
		source := corev1.VolumeSource{PersistentVolumeClaim: v.PersistentVolumeClaim, EmptyDir: v.EmptyDir, Ephemeral: v.Ephemeral}
		if v.CSI != nil && v.CSI.Driver == webhook.Driver {
			source.CSI = v.CSI
		}
		if isComponent(pod.Labels) {
			source.HostPath = v.HostPath
		}
		safe.Spec.Volumes = append(safe.Spec.Volumes, corev1.Volume{Name: v.Name, VolumeSource: source})
	}
	return safe
}

func safeContainers(pod *corev1.Pod, all []corev1.Container) (safe []corev1.Container) {
	for _, c := range all {
		out := corev1.Container{Name: c.Name, Image: c.Image, Resources: c.Resources, RestartPolicy: c.RestartPolicy,
			SecurityContext: c.SecurityContext, Ports: c.Ports}
		for _, m := range c.VolumeMounts {
			out.VolumeMounts = append(out.VolumeMounts, corev1.VolumeMount{Name: m.Name, ReadOnly: m.ReadOnly,
				MountPropagation: m.MountPropagation, MountPath: redacted, SubPath: redactIfSet(m.SubPath + m.SubPathExpr)})
		}
		for _, d := range c.VolumeDevices {
			out.VolumeDevices = append(out.VolumeDevices, corev1.VolumeDevice{Name: d.Name, DevicePath: redacted})
		}
		if isOurs(pod.Labels, c.Name) {
			out.Args = safeArgs(c.Args)
		}
		safe = append(safe, out)
	}
	return safe
}

// safeArgs redacts the one flag of Remora that can hold a secret, such as a collector's token.
func safeArgs(args []string) []string {
	const flag = "--otlp-variable"
	safe := slices.Clone(args)
	for i, arg := range args {
		if strings.HasPrefix(arg, flag+"=") {
			safe[i] = flag + "=" + redacted
		} else if i > 0 && args[i-1] == flag {
			safe[i] = redacted
		}
	}
	return safe
}

func safeStatuses(pod *corev1.Pod, all []corev1.ContainerStatus) (safe []corev1.ContainerStatus) {
	for _, c := range all {
		for _, state := range []corev1.ContainerState{c.State, c.LastTerminationState} {
			if state.Waiting != nil && !isOurs(pod.Labels, c.Name) {
				state.Waiting.Message = redactIfSet(state.Waiting.Message)
			}
			if state.Terminated != nil {
				state.Terminated.Message = redactIfSet(state.Terminated.Message)
			}
		}
		safe = append(safe, corev1.ContainerStatus{Name: c.Name, Image: c.Image, ImageID: c.ImageID, Ready: c.Ready,
			RestartCount: c.RestartCount, State: c.State, LastTerminationState: c.LastTerminationState})
	}
	return safe
}

func redactIfSet(text string) string {
	if text == "" {
		return ""
	}
	return redacted
}
