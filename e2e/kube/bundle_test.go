//go:build kube

package kube

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestBundle plants a word in every place that an application's secrets and file names can reach. The
// bundle must contain neither that word nor any value of Remora's Secrets.
func TestBundle(t *testing.T) {
	parallel(t)
	const word = "hunter2"
	b, s := newColdSpace(t, "keepFor: 0s, trace: {directoryNames: true},")
	plant := func(text string) string { return strings.ReplaceAll(text, "WORD", word) }
	s.allowHooks()
	s.apply(plant(`{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: WORD}}`))
	s.apply(claim("data", s.immediate("now", ""), "1Gi"))
	s.apply(plant(barePod("app", "labels: {app: db}, annotations: {token: WORD}", usesClaim("data"),
		fmt.Sprintf(`{name: app, image: %s, %s, command: [sh, -c, %q], env: [{name: PASSWORD, value: WORD}],
envFrom: [{secretRef: {name: login}}], readinessProbe: {exec: {command: [cat, /data/missing-WORD]}},
volumeMounts: [{name: data, mountPath: /data}, {name: data, mountPath: /WORD, subPath: dir-WORD}]}`, toolsImage, restricted,
			"echo WORD; while :; do echo WORD >/WORD/file-WORD; sync /WORD/file-WORD; sleep 1; done"),
		shell("crash", "data", "[ -e /data/crashed ] && exec tools wait; touch /data/crashed; echo WORD >/dev/termination-log; exit 1"))))
	s.awaitEvent("app", "Unhealthy", word)
	_, err := s.remora("snapshot", "create", "hooked", "-l", "app=db", "--before", plant("cat /WORD/file-WORD /WORD/missing"))
	require.ErrorContains(t, err, word)
	_, err = s.remora("warm", s.bound("data"), plant("/dir-WORD/missing-WORD"))
	t.Log(err)
	require.Contains(t, s.kubectl("get", "pod", "app", "-o", "yaml"), "last-applied-configuration")

	dir := t.TempDir()
	archive := filepath.Join(dir, "bundle.tar.gz")
	out, err := s.remora("doctor", "--bundle", archive)
	t.Log(tail(out, 5), err) // other tests can cause findings
	require.NoError(t, exec.CommandContext(t.Context(), "tar", "-C", dir, "-xzf", archive).Run())
	_, err = s.remora("doctor", "--bundle", archive)
	require.ErrorContains(t, err, "name a new file")

	forbidden := append(s.secretValues(), word, b.secret, base64.StdEncoding.EncodeToString([]byte(word)))
	files := map[string]string{}
	unpacked := os.DirFS(filepath.Join(dir, "remora-bundle"))
	require.NoError(t, fs.WalkDir(unpacked, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(unpacked, name)
		files[name] = string(content)
		for i, value := range forbidden {
			require.False(t, strings.Contains(name+files[name], value), "%s contains forbidden value %d of %d", name, i+1, len(forbidden))
		}
		return err
	}))
	pod, plugin := "pods/"+s.name+"/app/", "pods/remora-system/"+s.readyPods("node")[s.pod("app").Spec.NodeName].Name
	for name, part := range map[string]string{"objects/volume.yaml": s.bound("data"), "objects/pod.yaml": "claimName: data",
		"objects/event.yaml": "Unhealthy", "objects/snapshot.yaml": "hook before", "reports/doctor.yaml": "level:",
		"reports/nodes.yaml": "replicas:", "reports/status.yaml": s.bound("data"), "reports/versions.yaml": "gitVersion",
		pod + "remora.log": "INFO", pod + "status.yaml": s.bound("data"), pod + "traces.yaml": "fuse.fsync", plugin + "/node.log": s.name} {
		require.Contains(t, files[name], part, "%s; missing: %s", name, files["missing.txt"])
	}
	t.Log(len(files), "files;", len(forbidden), "forbidden values; missing:", files["missing.txt"])
}

// secretValues returns the keys, tokens and passwords in Remora's namespace, in their usual encodings.
func (s *space) secretValues() (all []string) {
	var secrets corev1.SecretList
	require.NoError(s.t, s.k.objects.List(s.t.Context(), &secrets, client.InNamespace("remora-system")))
	for _, secret := range secrets.Items {
		for _, value := range secret.Data {
			if len(value) >= 16 {
				all = append(all, string(value), base64.StdEncoding.EncodeToString(value), hex.EncodeToString(value))
			}
		}
	}
	require.NotEmpty(s.t, all)
	return all
}
