//go:build kube

package kube

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCanary installs a second injector with a different image. The canary injector must handle
// labeled pods and the pods of a labeled namespace, and no other pods.
func TestCanary(t *testing.T) {
	parallel(t)
	if *installed || *offline {
		t.Skip("installs a second injector, which -installed and -offline do not")
	}
	stable := newSpace(t)
	stable.installCanary()
	other := &space{t: t, k: stable.k, name: stable.name + "-c"}
	other.apply(fmt.Sprintf(`{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {remora.dev/injection: enabled, remora.dev/revision: canary}}}`, other.name))
	t.Cleanup(other.deleteNamespace)
	other.awaitServiceAccount()
	canary := *remoraName + "-next"
	for _, c := range []struct {
		s           *space
		name, label string
		image       string
	}{
		{stable, "plain", "", *remoraName}, {stable, "labelled", "labels: {remora.dev/revision: canary}, ", canary}, {other, "all", "", canary},
	} {
		pod := barePod(c.name, c.label+annotated("data"), "", writerContainer("data"))
		// Retry, because the API server picks up webhook configurations with a delay.
		c.s.until("admission of "+c.name, func() bool { return c.s.tryApply(pod) == nil })
		p := c.s.ready(c.name)
		require.Equal(t, c.image, p.Spec.InitContainers[0].Image, c.name)
		require.Equal(t, c.image == canary, strings.Contains(p.Annotations["remora.dev/status"], `"injector":"canary"`), c.name)
	}
}

// installCanary installs manifests/overlays/canary with the "-next" image for the duration of the
// test.
func (s *space) installCanary() {
	s.t.Helper()
	dir := filepath.Join(s.k.root, "bin", "e2e-canary")
	require.NoError(s.t, os.MkdirAll(dir, 0o755))
	name, tag, _ := strings.Cut(*remoraName, ":")
	require.NoError(s.t, os.WriteFile(filepath.Join(dir, "kustomization.yaml"), fmt.Appendf(nil, `apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../manifests/overlays/canary]
images: [{name: remora-storage/remora, newName: %q, newTag: %q}]
patches:
- target: {kind: Deployment}
  patch: |
    - {op: replace, path: /spec/template/spec/containers/0/args/2, value: %q}
`, name, tag+"-next", "--image="+*remoraName+"-next"), 0o644))
	s.applyCanary(dir)
}

// canaryInUse is held by the test whose second injector is installed.
var canaryInUse sync.Mutex

// applyCanary installs the kustomization of a second injector for the duration of the test. Parallel
// tests may use it, because the injector ignores namespaces and pods without its label.
func (s *space) applyCanary(dir string) {
	s.t.Helper()
	kubectl := func(args ...string) {
		_, err := s.k.runProgram(context.WithoutCancel(s.t.Context()), s.k.kubectl, "", args...)
		require.NoError(s.t, err)
	}
	canaryInUse.Lock()
	s.t.Cleanup(canaryInUse.Unlock)
	s.t.Cleanup(func() {
		kubectl("delete", "-k", dir, "--ignore-not-found", "--cascade=foreground", "--timeout=240s")
		kubectl("-n", "remora-system", "delete", "secret", "remora-webhook-canary-tls", "--ignore-not-found")
	})
	kubectl("apply", "--server-side", "--force-conflicts", "-k", dir)
	kubectl("-n", "remora-system", "rollout", "status", "deployment/remora-webhook-canary", "--timeout=240s")
}

// TestQuota checks that the sidecar's resource requests count toward the namespace's quota. If the
// quota also restricts limits, the sidecar must get its limits from a LimitRange.
func TestQuota(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(`{apiVersion: v1, kind: ResourceQuota, metadata: {name: quota}, spec: {hard: {requests.cpu: 200m, requests.memory: 200Mi, limits.memory: 2Gi}}}`)
	s.until("the quota", func() bool {
		out, err := s.try("get", "resourcequota", "quota", "-o", "jsonpath={.status.hard}")
		return err == nil && strings.Contains(out, "limits.memory")
	})
	app := func(name string) string {
		return strings.Replace(barePod(name, annotated("data"), "", writerContainer("data")), "name: writer,",
			"name: writer, resources: {requests: {cpu: 20m, memory: 32Mi}, limits: {memory: 64Mi}},", 1)
	}
	require.ErrorContains(t, s.tryApply(app("p")), "limits.memory for: remora",
		"the error must name the container without a memory limit")
	s.apply(`{apiVersion: v1, kind: LimitRange, metadata: {name: defaults}, spec: {limits: [{type: Container, default: {memory: 256Mi}}]}}`)
	s.until("the LimitRange's defaults", func() bool { return s.tryApply(app("p")) == nil })
	p := s.ready("p")
	require.Equal(t, "256Mi", p.Spec.InitContainers[0].Resources.Limits.Memory().String())
	s.until("the quota's usage", func() bool {
		out, err := s.try("get", "resourcequota", "quota", "-o", "jsonpath={.status.used.requests\\.cpu} {.status.used.requests\\.memory} {.status.used.limits\\.memory}")
		return err == nil && out == "70m 96Mi 320Mi"
	})
	s.apply(app("q"))
	s.ready("q")
	require.ErrorContains(t, s.tryApply(app("r")), "exceeded quota")
}
