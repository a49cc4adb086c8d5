package webhook

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/webhook/spec"
)

// withClaim returns a pod whose container declares the given ports, and the Spec of its claim.
func withClaim(annotations map[string]string, ports ...corev1.ContainerPort) (corev1.PodTemplateSpec, spec.Spec, []spec.Problem) {
	pod := corev1.PodTemplateSpec{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app", Ports: ports}}},
		Annotations: annotations}
	s, problems := spec.Parse(annotations, spec.BuiltIn(), spec.ReplicatedClass)
	s = s.WithProvisioned([]spec.Provisioned{{Volume: "data", Class: spec.ReplicatedClass, Replicas: 3}}, spec.BuiltIn())
	return pod, s, append(problems, Check(pod, nil, s, Node)...)
}

func TestTheSidecarYieldsItsPort(t *testing.T) {
	for want, c := range map[int32]struct {
		annotations map[string]string
		ports       []corev1.ContainerPort
	}{
		9440:  {ports: []corev1.ContainerPort{{ContainerPort: 9440, Protocol: corev1.ProtocolUDP}}},
		19440: {ports: []corev1.ContainerPort{{ContainerPort: 9440}}},
		19441: {ports: []corev1.ContainerPort{{ContainerPort: 19440}, {ContainerPort: 9440, Protocol: corev1.ProtocolTCP}}},
		2000:  {annotations: map[string]string{spec.KeyPort: "2000"}},
	} {
		pod, s, problems := withClaim(c.annotations, c.ports...)
		require.Empty(t, problems)
		injected := Patch(pod, s, Node, Config{}, Live{})
		sidecar := injected.Spec.InitContainers[0]
		require.Equal(t, want, PortOf(injected.Annotations))
		require.Contains(t, sidecar.Args, fmt.Sprint("--listen=:", want))
		require.Contains(t, sidecar.ReadinessProbe.Exec.Command, fmt.Sprint("0", want))
		require.Empty(t, Verify(injected, s, Node, Config{}))
		require.Equal(t, injected, Patch(injected, s, Node, Config{}, Live{}))
	}
	for _, bad := range []string{"", "http", "80", "65536", "-1", "9000"} {
		_, _, problems := withClaim(map[string]string{spec.KeyPort: bad}, corev1.ContainerPort{ContainerPort: 9000})
		require.Len(t, problems, 1, bad)
		require.Equal(t, spec.KeyPort, problems[0].Key)
	}
}

func TestPullSecretsAreAddedAndRemoved(t *testing.T) {
	pod, s, _ := withClaim(nil)
	pod.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "own"}, {Name: "both"}}
	cfg := Config{ImagePullSecrets: []string{"both", "remora"}}
	injected := Patch(pod, s, Node, cfg, Live{})
	require.Equal(t, []corev1.LocalObjectReference{{Name: "own"}, {Name: "both"}, {Name: "remora"}}, injected.Spec.ImagePullSecrets)
	require.Equal(t, injected, Patch(injected, s, Node, cfg, Live{}))
	require.Equal(t, pod.Spec.ImagePullSecrets, Patch(injected, spec.Spec{}, Node, cfg, Live{}).Spec.ImagePullSecrets)
}

func TestTheSidecarFitsTheConstraintsOfOpenShift(t *testing.T) {
	cfg := Config{PlatformUser: true}
	pod, s, _ := withClaim(nil)
	injected := Patch(pod, s, Node, cfg, Live{})
	sc := injected.Spec.InitContainers[0].SecurityContext
	require.Nil(t, sc.RunAsUser)
	require.Nil(t, sc.SeccompProfile, "anyuid allows no profile")
	require.Contains(t, sc.Capabilities.Drop, corev1.Capability("MKNOD"))

	sc.RunAsUser, sc.SeccompProfile = new(int64(1000650000)), &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}
	sc.Capabilities.Drop = []corev1.Capability{"ALL", "KILL", "MKNOD", "SETGID", "SETUID"}
	require.Empty(t, Verify(injected, s, Node, cfg), "the platform may fill in the context")
	sc.Capabilities.Drop = sc.Capabilities.Drop[1:]
	require.Len(t, Verify(injected, s, Node, cfg), 1, "all capabilities must stay dropped")

	pod.Spec.SecurityContext = &corev1.PodSecurityContext{RunAsUser: new(int64(0))}
	require.EqualValues(t, nobodyID, *Patch(pod, s, Node, cfg, Live{}).Spec.InitContainers[0].SecurityContext.RunAsUser)
}
