//go:build kube

package kube

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/hack/image"
)

// TestManualFirstTrace follows docs/start/first-trace.md with a real Jaeger in the cluster.
func TestManualFirstTrace(t *testing.T) {
	u := withoutRemora(t)
	jaeger, err := binaries.TraceStore(t.Context(), os.Stderr)
	require.NoError(t, err)
	u.loadImages(localImage("remora.test/jaeger:1", "/jaeger", image.File{Path: "/jaeger", Mode: 0o755, From: jaeger}))
	images := strings.NewReplacer("jaegertracing/all-in-one:1.62.0", "remora.test/jaeger:1", "image: busybox", "image: "+toolsImage)
	for _, name := range []string{"jaeger.yaml", "notes.yaml", "network-policy.yaml"} {
		text, err := os.ReadFile(filepath.Join(u.k.root, "examples", name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(u.dir, name), []byte(images.Replace(string(text))), 0o644))
	}
	helmDir := filepath.Dir(u.program("helm", "kubernetes-helm")) // the last variable is PATH
	u.env = append(u.env, u.env[len(u.env)-1]+":"+helmDir, "EXAMPLES="+u.dir, "CHART="+filepath.Join(u.k.root, "manifests", "chart"))
	u.helm("install", "remora", "manifests/chart", "--create-namespace", "--wait", "--set", "image="+*remoraName)

	t.Cleanup(func() {
		_, err := u.k.run(context.WithoutCancel(t.Context()), "", "delete", "--ignore-not-found", "namespace/notes", "namespace/tracing")
		require.NoError(t, err)
	})
	u.step("1. Start Jaeger", "create namespace").run()
	u.step("1. Start Jaeger", "apply").run()
	u.step("1. Start Jaeger", "rollout status").run()
	// The test cluster has no DNS.
	u.examples = append(u.examples, "jaeger.tracing:", u.kubectl("-n", "tracing", "get", "service/jaeger", "-o", "jsonpath={.spec.clusterIP}")+":")
	u.step("2. Export spans", "helm upgrade").run()
	u.awaitOldPods()
	u.step("3. Run a workload", "create namespace").run()
	u.step("3. Run a workload", "label").run()
	u.step("3. Run a workload", "network-policy.yaml").run()
	// A reader may come from the README, whose workload has the same name and another user.
	notes := *u.space
	notes.name = "notes"
	writes := func() bool {
		_, err := notes.try("exec", "deployment/notes", "-c", "app", "--", "sh", "-c", "test -s /data/log && : >>/data/log")
		return err == nil
	}
	notes.apply(images.Replace(workloadOfReadme(t)))
	notes.until("the README's workload to write", writes)
	u.step("3. Run a workload", "notes.yaml").run()
	u.step("3. Run a workload", "rollout status").run()
	notes.until("the tutorial's workload to write", writes)

	forward := exec.CommandContext(t.Context(), "bash", "-c", "exec "+u.step("4. Find the fsync", "port-forward").Script)
	forward.Env = u.env
	require.NoError(t, forward.Start())
	defer func() { _, _ = forward.Process.Signal(syscall.SIGTERM), forward.Wait() }()
	var inode string
	u.until("an fsync in Jaeger", func() bool { inode = findFsync(); return inode != "" })
	u.examples = append(u.examples, "data-notes-0 2", "data-notes-0 "+inode)
	require.Equal(t, "/log\n", u.step("4. Find the fsync", "trace path").run())

	u.step("5. Clean up", "helm upgrade").run()
	u.step("5. Clean up", "delete namespace").run()
}

// workloadOfReadme returns the README's first manifest.
func workloadOfReadme(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join(here.root, "README.md"))
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(page), "```yaml\n")
	require.True(t, found)
	manifest, _, _ := strings.Cut(rest, "```")
	return manifest
}

// findFsync searches Jaeger as the manual describes, and returns the inode of an fsync that names a replica.
func findFsync() (inode string) {
	query := url.Values{"service": {"remora-sidecar"}, "operation": {"fuse.fsync"}, "tag": {"k8s.deployment.name:notes"}}
	response, err := http.Get("http://127.0.0.1:16686/api/traces?" + query.Encode())
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	var found struct {
		Data []struct {
			Spans []struct{ Tags []struct{ Key, Value any } }
		}
	}
	_ = json.NewDecoder(response.Body).Decode(&found) // the caller retries
	for _, trace := range found.Data {
		tags := map[any]any{}
		for _, span := range trace.Spans {
			for _, tag := range span.Tags {
				tags[tag.Key] = tag.Value
			}
		}
		if inode, _ = tags["file.inode"].(string); tags["remora.peer.needed"] != nil {
			return inode
		}
	}
	return ""
}
