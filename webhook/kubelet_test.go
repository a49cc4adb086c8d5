package webhook

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKubeletDir(t *testing.T) {
	inject := func(text []byte, m Mode, dir string) []byte {
		result, err := Inject([]File{{Name: "pod.yaml", Data: text}}, Options{Mode: m, Config: Config{KubeletDir: dir}})
		require.NoError(t, err)
		return Join(result.Files)
	}
	pod := []byte(`apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi}
spec:
  containers:
  - {name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}
`)
	with := inject(pod, Privileged, "/var/lib/k0s/kubelet")
	require.Contains(t, string(with), "path: /var/lib/k0s/kubelet/pods")
	require.Contains(t, string(with), "mountPath: "+KubeletPodsPath)
	require.NotContains(t, string(inject(with, Privileged, "")), "kubelet", "injecting without it removes it")
	require.NotContains(t, string(inject(pod, Node, "/var/lib/kubelet")), "kubelet")

	require.NoError(t, CheckKubeletDir("/var/lib/kubelet"))
	require.ErrorContains(t, CheckKubeletDir("kubelet/"), "allowed: an absolute path")
}
