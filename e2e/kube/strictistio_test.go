//go:build kube && strict

package kube

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/cluster/pki"
)

// startIstio runs Istio's injector on this machine, with the templates and the webhook configuration of
// Istio's chart, until the test ends.
func (s *space) startIstio() {
	t, dir := s.t, s.t.TempDir()
	program, chart, err := binaries.MeshInjector(t.Context(), os.Stderr)
	require.NoError(t, err)
	ca, err := pki.New(dir, "ca")
	require.NoError(t, err)
	require.NoError(t, ca.IssueTo(dir, "tls", "istiod", nil, "127.0.0.1"))
	address, _ := freeAddress(t, "127.0.0.1")
	render := func(template string) string {
		out, err := s.k.runProgram(t.Context(), s.program("helm", "kubernetes-helm"), "", "template", "istiod", chart,
			"-n", "istio-system", "--kube-version", binaries.Version, "--show-only", "templates/"+template,
			"--set", "istiodRemote.injectionURL=https://"+address+"/inject",
			"--set", "istiodRemote.injectionCABundle="+base64.StdEncoding.EncodeToString(ca.PEM))
		require.NoError(t, err)
		return out
	}
	for _, template := range []string{"configmap.yaml", "istiod-injector-configmap.yaml"} {
		var config corev1.ConfigMap
		require.NoError(t, yaml.Unmarshal([]byte(render(template)), &config))
		for name, text := range config.Data {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
	}
	injector := exec.CommandContext(t.Context(), program, address, dir)
	injector.Stdout, injector.Stderr = t.Output(), t.Output()
	require.NoError(t, injector.Start())
	t.Cleanup(func() { _ = injector.Wait() }) // the test's context has killed it
	s.apply(render("mutatingwebhook.yaml"))
	s.deleteAfterTest("mutatingwebhookconfiguration", "istio-sidecar-injector")
}

// excludedPorts returns the outbound ports that Istio's init container would keep from its proxy. The pod is
// not stored, because the test cluster has no image of that proxy. ok is false if Istio was not called.
func (s *space) excludedPorts(annotations string) (ports []string, ok bool) {
	out, err := s.k.run(s.t.Context(), barePod("db", "annotations: {"+annotations+"}", usesClaim("data"), writerContainer("data")),
		"-n", s.name, "create", "--dry-run=server", "-o=json", "-f", "-")
	if err != nil {
		s.t.Log(err)
		return nil, false
	}
	var pod corev1.Pod
	require.NoError(s.t, json.Unmarshal([]byte(out), &pod))
	require.True(s.t, slices.ContainsFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == "remora" }))
	for _, c := range pod.Spec.InitContainers {
		if i := slices.Index(c.Args, "-o"); c.Name == "istio-init" && i >= 0 {
			ports = strings.Split(c.Args[i+1], ",")
		}
		ok = ok || c.Name == "istio-init"
	}
	return ports, ok
}

// testIstio checks that Istio's injector excludes the replication port from the mesh. It reads the
// exclusion from an annotation, and is called before the webhook that adds Remora's sidecar.
func testIstio(t *testing.T) {
	s := newSpace(t)
	s.kubectl("label", "namespace", s.name, "--overwrite", "istio-injection=enabled", "pod-security.kubernetes.io/enforce=privileged")
	s.apply(claim("data", "remora", "1Gi"))
	s.startIstio()
	s.until("Istio's injector", func() bool { _, ok := s.excludedPorts(""); return ok })
	for annotations, want := range map[string][]string{
		"":                                       {"9442"},
		`sidecar.istio.io/nativeSidecar: "true"`: {"9442"},
		`traffic.sidecar.istio.io/excludeOutboundPorts: "5432"`: {"5432", "9442"},
	} {
		ports, _ := s.excludedPorts(annotations)
		require.ElementsMatch(t, want, ports, annotations)
	}

	// Without the early webhook, the annotation comes too late.
	const early, key = "mutatingwebhookconfiguration/00-remora-mesh", "/webhooks/0/rules/0/operations/0"
	setOperation := func(operation string) {
		_, err := s.k.run(context.WithoutCancel(t.Context()), "", "patch", early, "--field-manager=helm", "--type=json",
			"-p", fmt.Sprintf(`[{"op": "replace", "path": %q, "value": %q}]`, key, operation))
		require.NoError(t, err)
	}
	setOperation("CONNECT")
	defer setOperation("CREATE")
	s.until("Istio to miss the annotation", func() bool { ports, ok := s.excludedPorts(""); return ok && len(ports) == 0 })
}
