//go:build kube && strict

package kube

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/e2e/cluster/variant"
	"github.com/remora-storage/remora/volume/health"
)

// TestStrict installs Remora in the cluster of `cluster up --strict` by following the quickstart, and then
// tests that installation. To repeat a later subtest, pass -keep to both runs.
func TestStrict(t *testing.T) {
	require.True(t, here.variant.Strict, "the cluster is not strict; run make e2e-strict")
	if !t.Run("Quickstart", func(t *testing.T) { newOperator(newSpace(t)).followQuickstart(pushImage(t)) }) {
		return
	}
	t.Run("Restrictions", testRestrictions)
	t.Run("DefaultClass", testDefaultClass)
	t.Run("Istio", testIstio)
	t.Run("WebhookHostNetwork", testWebhookHostNetwork)
}

func privateImage() string { return here.variant.Network().Registry() + "/" + *remoraName }

// pushImage copies Remora's image to the cluster's registry, and returns its name there.
func pushImage(t *testing.T) string {
	push := exec.CommandContext(t.Context(), "skopeo", "copy", "--all", "--authfile", variant.RegistryAuth(here.stateDir),
		"oci-archive:bin/remora-image.tar:"+*remoraName, "docker://"+privateImage())
	push.Dir, push.Env = here.root, append(os.Environ(), "SSL_CERT_FILE="+filepath.Join(here.stateDir, "pki", "ca.crt"))
	out, err := push.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return privateImage()
}

func (s *space) addPullSecret() {
	s.kubectl("create", "secret", "docker-registry", "registry", "--from-file=.dockerconfigjson="+variant.RegistryAuth(s.k.stateDir))
}

func (s *space) allowReplication() {
	s.kubectl("apply", "-f", filepath.Join(s.k.root, "examples", "network-policy.yaml"))
}

// setValues upgrades the release with the given --set argument.
func (s *space) setValues(values string) {
	s.helm("upgrade", "remora", "manifests/chart", "--reuse-values", "--wait", "--set", values)
}

// testRestrictions checks that each restriction is in force, so that the quickstart has not passed by
// accident, and that the plugin works in spite of them.
func testRestrictions(t *testing.T) {
	s := newSpace(t)
	_, err := s.k.run(t.Context(), "", "-n", "default", "run", "root", "--image="+toolsImage, "--dry-run=server")
	require.ErrorContains(t, err, `violates PodSecurity "restricted`)
	plugin := s.readyPods("node")["n1"]
	_, err = net.DialTimeout("tcp", net.JoinHostPort(plugin.Status.PodIP, "9444"), 3*time.Second)
	require.ErrorContains(t, err, "timeout", "the control plane's machine must not reach a node plugin")

	// Every node has the image by now.
	s.allowReplication()
	s.apply(database(1))
	s.until("the sidecar to fail without a pull secret", func() bool {
		out, _ := s.try("get", "pod", "db-0")
		return strings.Contains(out, "ImagePull")
	})
	s.addPullSecret()
	p := s.ready("db-0")
	s.inSync("data-db-0", 3)
	s.waitForWrites(p)
	require.ElementsMatch(t, []string{"n1", "n2", "n3"}, s.object("data-db-0").Status.Nodes, "n4 is tainted")
	require.NotContains(t, strings.ToLower(s.mustRemora("status", "data-db-0")), "unknown")
	require.NotRegexp(t, `\bn[1-4]\b`, s.mustRemora("doctor"), "doctor must have a report from every node")

	// A policy applies only to new connections.
	s.kubectl("delete", "networkpolicy", "remora")
	s.kill(p, "remora")
	s.until("the event about unreachable peers", func() bool { return len(s.eventsOf(s.name, health.ReasonUnreachable)) > 0 })
	s.allowReplication()
	s.waitForWrites(p)
	s.requireSameReplicas("data-db-0")
}

// testDefaultClass runs a StatefulSet that does not mention Remora in a namespace that does not either.
func testDefaultClass(t *testing.T) {
	admin := newSpace(t)
	create := func(suffix, labels string) *space {
		s := &space{t: t, k: here, name: admin.name + "-" + suffix}
		s.apply(`{apiVersion: v1, kind: Namespace, metadata: {name: ` + s.name + `, labels: {` + labels + `}}}`)
		t.Cleanup(s.deleteNamespace)
		return s
	}
	label := func(s *space) string {
		return s.kubectl("get", "namespace", s.name, `-o=jsonpath={.metadata.labels.remora\.dev/injection}`)
	}
	old := create("old", "")
	t.Cleanup(func() { admin.setValues("defaultStorageClass=false,optInNewNamespaces=false") })
	admin.setValues("defaultStorageClass=true,optInNewNamespaces=true,optInExcludedNamespaces={" + admin.name + "-excluded}")
	admin.until("the policy", func() bool {
		return strings.Contains(admin.kubectl("create", "namespace", "probe", "--dry-run=server", "-o=yaml"), "remora.dev/injection")
	})
	old.kubectl("annotate", "namespace", old.name, "updated=true")
	require.Empty(t, label(old))
	require.Empty(t, label(create("excluded", "")))
	require.Equal(t, "disabled", label(create("disabled", "remora.dev/injection: disabled")))

	s := create("new", "team: shop")
	s.addPullSecret()
	s.allowReplication()
	s.apply(strings.Replace(claimedStatefulSet("db", "none", "1Gi", writerContainer("data")), "storageClassName: none, ", "", 1))
	s.waitForWrites(s.ready("db-0"))
	s.inSync(s.bound("data-db-0"), 3)
}

// testWebhookHostNetwork starts a pod with a claim while the control plane cannot reach the webhook at a pod address.
func testWebhookHostNetwork(t *testing.T) {
	s := newSpace(t)
	s.addPullSecret()
	s.allowReplication()
	route := func(verb string) error {
		return exec.CommandContext(context.WithoutCancel(t.Context()), "ip", "rule", verb, "to", s.k.variant.Network().Pods,
			"ipproto", "tcp", "dport", "9443", "unreachable").Run()
	}
	t.Cleanup(func() { s.setValues("webhookHostNetwork=false") })
	require.NoError(t, route("add"))
	t.Cleanup(func() { require.NoError(t, route("del")) })
	s.apply(claim("data", "remora", "1Gi"))
	pod := barePod("db", "", usesClaim("data"), writerContainer("data"))
	require.ErrorContains(t, s.tryApply(pod), "failed calling webhook")

	s.setValues("webhookHostNetwork=true")
	s.until("the webhook on the nodes' addresses", func() bool { return s.tryApply(pod) == nil })
	s.waitForWrites(s.ready("db"))
	require.Equal(t, []corev1.LocalObjectReference{{Name: "registry"}}, s.pod("db").Spec.ImagePullSecrets)
}
