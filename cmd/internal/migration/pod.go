package migration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/cmd/internal/transfer"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume/pvc"
)

const (
	container = "transfer"
	// settingsKey is the annotation with podSettings. The webhook rejects unknown ones in Remora's domain.
	settingsKey = "kubectl-remora/settings"
	// allCategories is the SELinux level that dominates the level of every container.
	allCategories = "s0:c0.c1023"
)

// podName returns the name of the pod of the current phase.
func (s *state) podName() string {
	if s.Phase == comparing {
		return s.name("compare")
	}
	return s.name("copy")
}

// newPod returns the pod of the current phase. It has no fsGroup, which would change the owners of
// files. Its capabilities are those that set attributes, and the Pod Security level baseline allows them.
func (s *state) newPod() *corev1.Pod {
	c := corev1.Container{Name: container, Image: s.Image, Args: []string{"transfer", "--id=" + s.ID, "/source", "/target"},
		TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
		Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{
			corev1.ResourceCPU: resource.MustParse("100m"), corev1.ResourceMemory: resource.MustParse("128Mi")}},
		SecurityContext: &corev1.SecurityContext{RunAsUser: new(int64(0)), RunAsGroup: new(int64(0)),
			AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true),
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
			Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"},
				Add: []corev1.Capability{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "MKNOD", "SETFCAP"}}}}
	if s.Phase == comparing {
		c.Args = append(c.Args, "--compare")
	}
	spec := corev1.PodSpec{RestartPolicy: corev1.RestartPolicyNever, AutomountServiceAccountToken: new(false)}
	for _, role := range []string{"source", "target"} {
		readOnly := role == "source" || s.Phase == comparing
		spec.Volumes = append(spec.Volumes, corev1.Volume{Name: role,
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: s.name(role), ReadOnly: readOnly}})
		if pvc.Raw(&s.Original.Spec) {
			c.VolumeDevices = append(c.VolumeDevices, corev1.VolumeDevice{Name: role, DevicePath: "/" + role})
		} else {
			c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: role, MountPath: "/" + role, ReadOnly: readOnly})
		}
	}
	spec.Containers = []corev1.Container{c}
	if s.Level != "" {
		spec.SecurityContext = &corev1.PodSecurityContext{SELinuxOptions: &corev1.SELinuxOptions{Level: s.Level}}
	}
	if s.Node != "" {
		// nodeName would bypass the scheduler, which binds the target.
		term := corev1.NodeSelectorTerm{MatchFields: []corev1.NodeSelectorRequirement{
			{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{s.Node}}}}
		spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{term}}}}
		spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	}
	return &corev1.Pod{Spec: spec, Namespace: s.Namespace, Name: s.podName(),
		Labels: map[string]string{key: s.ID}, Annotations: map[string]string{settingsKey: s.podSettings()}}
}

// podSettings describes the settings that may change while a migration continues. Webhooks can change
// the pod's own fields.
func (s *state) podSettings() string { return "image=" + s.Image + " node=" + s.Node }

// runPod takes the next step for the pod of the current phase, and returns nil once it has succeeded.
func (s *state) runPod(ctx context.Context) *step {
	if i := slices.IndexFunc(s.pods, func(p corev1.Pod) bool { return p.Name != s.podName() }); i >= 0 {
		return s.remove(&s.pods[i], "pod")
	} else if len(s.pods) == 0 {
		return s.create(s.newPod(), "pod")
	}
	pod := &s.pods[0]
	var state corev1.ContainerState
	for _, c := range pod.Status.ContainerStatuses {
		if c.Name == container {
			state = c.State
		}
	}
	switch ended := state.Terminated; {
	case ended != nil && ended.ExitCode == 0:
		return nil
	case pod.DeletionTimestamp != nil:
		return s.remove(pod, "pod")
	case ended != nil:
		return s.podFailed(pod, ended.ExitCode, cmp.Or(errorIn(ended.Message), ended.Reason))
	case pod.Status.Phase == corev1.PodFailed:
		return s.podFailed(pod, 1, pod.Status.Message)
	case state.Running != nil:
		return &step{text: strings.ToLower(string(s.Phase)) + ": " + s.progress(ctx), running: true}
	case pod.Annotations[settingsKey] != s.podSettings():
		return s.remove(pod, "pod")
	}
	return wait("waiting for pod %s to start%s", pod.Name, s.lastWarning(ctx, pod))
}

// errorIn returns the error at the end of a container's log, or "".
func errorIn(log string) string {
	_, message, _ := strings.Cut(log, "remora: ")
	return strings.TrimSpace(message)
}

// podFailed cancels the migration if another attempt would fail too. Otherwise it deletes the pod, so
// that the next command creates another.
func (s *state) podFailed(pod *corev1.Pod, status int32, message string) *step {
	message = plain.Line(message) // it can name files
	switch status {
	case transfer.ExitTooSmall:
		return s.abandon(fmt.Errorf("%s; fix: migrate again with a --size above %s, or after freeing space on the disks "+
			"of class %s", message, &s.Size, s.Class))
	case transfer.ExitNotEmpty:
		return s.abandon(fmt.Errorf("%s; fix: provide an empty PersistentVolume of class %s, and migrate again", message, s.Class))
	case transfer.ExitDiffers:
		return s.abandon(fmt.Errorf("%s; fix: check that nothing else writes to the source, and that class %s stores "+
			"owners, modes and hard links", message, s.Class))
	}
	next := s.remove(pod, "pod")
	next.fails = s.interrupted(fmt.Errorf("pod %s failed with status %d: %s", pod.Name, status, message))
	return next
}

// progress returns the last progress line of the current pod.
func (s *state) progress(ctx context.Context) string {
	line, _ := s.LastLine(ctx, s.podName(), container) // the migration does not depend on logs
	return cmp.Or(plain.Line(line), "the data")
}

// lastWarning returns the newest warning about a pod or its target, with a leading colon, or "".
func (s *state) lastWarning(ctx context.Context, pod *corev1.Pod) (text string) {
	var events corev1.EventList
	_ = s.Client.List(ctx, &events, client.InNamespace(s.Namespace), client.MatchingFields{"type": corev1.EventTypeWarning}) // only a hint
	var newest time.Time
	for _, e := range events.Items {
		at := cmp.Or(e.LastTimestamp.Time, e.EventTime.Time)
		if about := e.InvolvedObject.UID; (about == pod.UID || about == s.targetClaim.UID) && !at.Before(newest) {
			text, newest = ": "+strings.Join(strings.Fields(e.Message), " "), at
		}
	}
	return text
}

func levelOf(pod *corev1.Pod) string {
	if c := pod.Spec.SecurityContext; c != nil && c.SELinuxOptions != nil {
		return c.SELinuxOptions.Level
	}
	return ""
}
