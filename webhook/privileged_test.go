package webhook

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/remora-storage/remora/webhook/spec"
)

// TestPermit checks that privileged mode requires the administrator's namespace label and a Pod
// Security level that admits the pod.
func TestPermit(t *testing.T) {
	require.Empty(t, Permit(Node, "n", nil))
	require.Empty(t, Permit(Privileged, "n", map[string]string{LabelPrivileged: "allowed"}))
	require.Empty(t, Permit(Privileged, "n", map[string]string{LabelPrivileged: "allowed", podSecurity: "privileged"}))
	for _, labels := range []map[string]string{nil, {LabelPrivileged: "yes"}, {podSecurity: "privileged"}} {
		problems := Permit(Privileged, "n", labels)
		require.Len(t, problems, 1)
		require.Contains(t, problems[0].String(), "kubectl label namespace n remora.dev/privileged=allowed")
	}
	for _, level := range []string{"restricted", "baseline", "nonsense"} {
		problems := Permit(Privileged, "n", map[string]string{LabelPrivileged: "allowed", podSecurity: level})
		require.Len(t, problems, 1)
		require.Contains(t, problems[0].String(), `"`+level+`": is a Pod Security level that refuses privileged containers`)
	}
}

func TestCheckRoot(t *testing.T) {
	for _, good := range []string{"", "/mnt/nvme", DefaultRoot} {
		require.NoError(t, CheckRoot(good))
	}
	for _, bad := range []string{"/", "mnt", "/mnt/", "/mnt/../etc", "//mnt"} {
		require.ErrorContains(t, CheckRoot(bad), "allowed: an absolute path", bad)
	}
}

// TestVerifyPrivileged checks which changes by other webhooks are rejected in privileged mode, and
// that the sidecar image of a running pod cannot change.
func TestVerifyPrivileged(t *testing.T) {
	data, err := os.ReadFile(filepath.Join("testdata", "subpaths", "privileged.yaml"))
	require.NoError(t, err)
	var pod corev1.Pod
	require.NoError(t, yaml.Unmarshal(data, &pod))
	made := corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec}
	s, problems := spec.Parse(pod.Annotations, ClassesIn(Privileged, nil), spec.DefaultClass)
	require.Empty(t, problems)
	require.Empty(t, Verify(made, s, Privileged, Config{}))
	for name, change := range map[string]func(*corev1.PodTemplateSpec){
		"subPathExpr": func(p *corev1.PodTemplateSpec) { p.Spec.Containers[0].VolumeMounts[0].SubPathExpr = "" },
		"data].subPath": func(p *corev1.PodTemplateSpec) {
			p.Spec.Containers[0].VolumeMounts[0].SubPathExpr = "$(REMORA_POD_UID)/data2"
		},
		"REMORA_POD_UID": func(p *corev1.PodTemplateSpec) {
			p.Spec.Containers[0].Env[1] = corev1.EnvVar{Name: uidVariable, Value: "other"}
		},
		"--otlp-variable": func(p *corev1.PodTemplateSpec) {
			c := &p.Spec.InitContainers[0]
			c.Env = append(c.Env, corev1.EnvVar{Name: "OTEL_EXPORTER_OTLP_HEADERS", Value: "x-tenant=another"})
		},
		"spec.volumes":     func(p *corev1.PodTemplateSpec) { p.Spec.Volumes[1].HostPath.Path = "/" },
		"startupProbe":     func(p *corev1.PodTemplateSpec) { p.Spec.InitContainers[0].StartupProbe = nil },
		"volumeMounts: \"": func(p *corev1.PodTemplateSpec) { p.Spec.InitContainers[0].VolumeMounts[0].MountPropagation = nil },
	} {
		changed := *made.DeepCopy()
		change(&changed)
		problems := Verify(changed, s, Privileged, Config{})
		require.NotEmpty(t, problems, name)
		require.Contains(t, problems[0].String(), name)
	}
	twice := *made.DeepCopy()
	for _, endpoint := range []string{"http://otel:4318", "http://other:4318"} {
		c := &twice.Spec.InitContainers[0]
		c.Env = append(c.Env, corev1.EnvVar{Name: "OTEL_EXPORTER_OTLP_ENDPOINT", Value: endpoint})
		require.Equal(t, endpoint == "http://otel:4318", len(Verify(twice, s, Privileged, Config{OTLPEndpoint: "http://otel:4318"})) == 0)
	}

	upgraded := *made.DeepCopy()
	upgraded.Spec.InitContainers[0].Image = "remora:2"
	problems = VerifyUpdate(made, upgraded, Config{AllowedImages: []string{"remora:2"}})
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].String(), "would break the mounts of a running pod")

	debugged := *made.DeepCopy()
	debugged.Spec.EphemeralContainers = []corev1.EphemeralContainer{{Name: "debug", VolumeMounts: []corev1.VolumeMount{{Name: "data"}}}}
	problems = VerifyUpdate(made, debugged, Config{})
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].String(), "would be a directory of the node")
}

func TestPrivilegedModeRefusesAutomaticUploads(t *testing.T) {
	const manifests = `{apiVersion: remora.dev/v1alpha1, kind: VolumeClass, metadata: {name: c}, spec: {replicas: 1, %s}}
---
{apiVersion: v1, kind: Pod, metadata: {name: p, annotations: {remora.dev/volumes: d, d.remora.dev/size: 1Gi,
  d.remora.dev/class: c}}, spec: {containers: [{name: a, image: a, volumeMounts: [{name: d, mountPath: /d}]}]}}`
	for _, field := range []string{"ship: 5s", "evictAbove: 64Mi", "evictAfter: 24h"} {
		in := []File{{"in", fmt.Appendf(nil, manifests, field)}}
		_, err := Inject(in, Options{Mode: Privileged})
		require.ErrorContains(t, err, "privileged mode has no bucket", field)
		_, err = Inject(in, Options{Mode: Dev})
		require.NoError(t, err, field)
	}
}
