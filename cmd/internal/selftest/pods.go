package selftest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/cmd/internal/selftest/probe"
	"github.com/remora-storage/remora/webhook/spec"
)

// ProbeCommand is the command of remora-cluster that runs a probe on the directory ProbeDir.
const (
	ProbeCommand = "selftest-probe"
	ProbeDir     = "/data"
)

const podVolume = "data"

// nodeProbe returns a pod whose volume is a plain directory on the disk of a node.
func (b *sandbox) nodeProbe(name, node string) *corev1.Pod {
	pod := b.probePod(name, corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}, []string{node})
	prefix := podVolume + "." + spec.Domain + "/"
	pod.Annotations = map[string]string{spec.KeyVolumes: podVolume, prefix + spec.AttrClass: b.name, prefix + spec.AttrSize: "16Mi"}
	return pod
}

// claimProbe returns a pod that uses a claim on one of the nodes, and can kill its own sidecar.
func (b *sandbox) claimProbe(name, claim string, nodes []string) *corev1.Pod {
	pod := b.probePod(name, corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}, nodes)
	pod.Spec.ShareProcessNamespace = new(true)
	return pod
}

// probePod returns a pod that meets the Pod Security level "restricted". It runs as the image's user
// or as the one that the platform assigns, which is the sidecar's user in both cases.
func (b *sandbox) probePod(name string, source corev1.VolumeSource, nodes []string) *corev1.Pod {
	var terms []corev1.NodeSelectorTerm
	for _, node := range nodes {
		terms = append(terms, corev1.NodeSelectorTerm{MatchFields: []corev1.NodeSelectorRequirement{
			{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}})
	}
	return &corev1.Pod{Namespace: b.name, Name: name, Spec: corev1.PodSpec{
		Affinity: &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: terms}}},
		Tolerations:                   []corev1.Toleration{{Operator: corev1.TolerationOpExists}}, // a class can select tainted nodes
		AutomountServiceAccountToken:  new(false),
		TerminationGracePeriodSeconds: new(int64(10)),
		ImagePullSecrets:              b.plan.component.Spec.ImagePullSecrets,
		SecurityContext: &corev1.PodSecurityContext{RunAsNonRoot: new(true),
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}},
		Volumes: []corev1.Volume{{Name: podVolume, VolumeSource: source}},
		Containers: []corev1.Container{{
			Name: "probe", Image: b.plan.component.Spec.Containers[0].Image, Command: []string{"/bin/remora-cluster", ProbeCommand},
			TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
			VolumeMounts:             []corev1.VolumeMount{{Name: podVolume, MountPath: ProbeDir}},
			Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{
				corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("32Mi")}},
			SecurityContext: &corev1.SecurityContext{AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true),
				Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}}}}},
	}}
}

// start creates a pod and waits until its probe responds. The returned pod is never nil.
func (b *sandbox) start(ctx context.Context, pod *corev1.Pod) (*corev1.Pod, error) {
	if err := b.objects.Create(ctx, pod); err != nil {
		return pod, err
	}
	var exited error
	err := poll(ctx, func() error {
		if err := b.objects.Get(ctx, client.ObjectKeyFromObject(pod), pod); err != nil {
			return err
		}
		for _, c := range pod.Status.ContainerStatuses {
			if last := c.LastTerminationState.Terminated; last != nil {
				exited = fmt.Errorf("the probe has exited, which happens if Remora is older than this command: %s", last.Message)
				return nil
			}
		}
		if pod.Status.Phase != corev1.PodRunning || pod.Status.PodIP == "" {
			return fmt.Errorf("pod %s is %s", pod.Name, pod.Status.Phase)
		}
		_, err := call[[]probe.Link](ctx, b, pod.Name, probe.MeasureLinks, nil)
		return err
	})
	return pod, errors.Join(err, exited)
}

// call sends a request to the probe in a pod.
func call[T any](ctx context.Context, b *sandbox, pod string, r probe.Request, query url.Values) (result T, _ error) {
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprintf("http://%s:%d%s?%s", pod, probe.ControlPort, r, query.Encode()), nil)
	if err != nil {
		return result, err
	}
	response, err := b.probes.RoundTrip(q)
	if err != nil {
		return result, fmt.Errorf("pod %s: %w", pod, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return result, fmt.Errorf("pod %s: %w", pod, err)
	} else if response.StatusCode != http.StatusOK {
		return result, fmt.Errorf("pod %s: %s", pod, body)
	}
	return result, json.Unmarshal(body, &result)
}
