//go:build kube

package kube

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// The tests in this file cover common additions to a cluster: third-party workload controllers,
// resource limits, service meshes and host networking.

// release is a workload of a custom kind that Remora does not know. Like an Argo Rollout, it has a
// scale subresource and owns one ReplicaSet per revision. The test acts as its controller.
type release struct {
	*space
	name, uid string
}

// release creates the Release CRD and one Release object.
func (s *space) release(name string) release {
	s.t.Helper()
	const kind = "releases.e2e.remora.test"
	s.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		_, _ = s.k.run(ctx, "", "delete", "customresourcedefinition", kind, "--ignore-not-found")
	})
	s.apply(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: ` + kind + `}, spec: {group: e2e.remora.test, scope: Namespaced,
names: {kind: Release, plural: releases, singular: release}, versions: [{name: v1, served: true, storage: true,
subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}},
schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {replicas: {type: integer}}}, status: {type: object, properties: {replicas: {type: integer}}}}}}}]}}`)
	s.until("an object of the new kind", func() bool {
		return s.tryApply(`{apiVersion: e2e.remora.test/v1, kind: Release, metadata: {name: `+name+`}, spec: {replicas: 1}}`) == nil
	})
	return release{s, name, s.kubectl("get", kind, name, "-o", "jsonpath={.metadata.uid}")}
}

// revision applies the ReplicaSet of one revision, with the given number of pods.
func (r release) revision(hash string, replicas int) {
	r.t.Helper()
	labels := fmt.Sprintf("{app: %s, release-hash: %s}", r.name, hash)
	r.apply(fmt.Sprintf(`{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: %[1]s-%[2]s, ownerReferences: [{apiVersion: e2e.remora.test/v1, kind: Release, name: %[1]s, uid: %[3]s, controller: true}]},
spec: {replicas: %[4]d, selector: {matchLabels: %[5]s}, template: %[6]s}}`, r.name, hash, r.uid, replicas, labels, podTemplate(labels, writerContainer("data"))))
}

// TestOwners checks that a replacement pod gets its predecessor's volume, both across revisions of
// an unknown controller and under a ReplicationController. If the owner gives a pod no stable
// identity, the pod must be rejected rather than started with empty volumes.
func TestOwners(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	web := s.release("web")
	web.revision("6d4cf56db6", 1)
	first := s.podOf("app=web")
	s.ready(first)
	require.Zero(t, s.waitForResume(first))
	web.revision("6d4cf56db6", 0)
	web.revision("7f9c8d5b4c", 1)
	second := s.podOf("app=web", first)
	s.ready(second)
	require.Positive(t, s.waitForResume(second), "the next revision begins with an empty volume")
	require.Equal(t, "data-web-0", s.kubectl("get", "volumes.remora.dev", "-o", "jsonpath={.items[*].metadata.name}"))

	s.apply(`{apiVersion: v1, kind: ReplicationController, metadata: {name: old}, spec: {replicas: 1, selector: {app: old}, template: ` + podTemplate("{app: old}", writerContainer("data")) + `}}`)
	first = s.podOf("app=old")
	s.ready(first)
	require.Zero(t, s.waitForResume(first))
	s.kubectl("delete", "pod", first)
	second = s.podOf("app=old", first)
	s.ready(second)
	require.Positive(t, s.waitForResume(second))

	if *offline {
		return // without a webhook, the node plugin reports this in an event
	}
	s.kubectl("create", "configmap", "maker")
	by := fmt.Sprintf("generateName: x-, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: maker, uid: %s, controller: true}]", s.kubectl("get", "configmap", "maker", "-o", "jsonpath={.metadata.uid}"))
	_, err := s.k.run(t.Context(), strings.Replace(barePod("x", annotated("data"), "", writerContainer("data")), "name: x", by, 1), "-n", s.name, "create", "-f", "-")
	require.ErrorContains(t, err, `metadata.ownerReferences: "ConfigMap/maker": gives each pod a new name`)
}

// TestGuaranteed checks that injection keeps a pod in the QoS class Guaranteed, which the OOM
// killer and kubelet evictions choose last.
func TestGuaranteed(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(barePod("p", annotated("data"), "", strings.Replace(writerContainer("data"), "args:", "resources: {limits: {cpu: 200m, memory: 128Mi}}, args:", 1)))
	p := s.ready("p")
	require.Equal(t, corev1.PodQOSGuaranteed, p.Status.QOSClass)
	s.restartSidecar("p")
	require.Zero(t, restarts(s.ready("p"), "writer"), "the sidecar must serve and restart within these limits")
}

// TestStrictMesh checks that a pod becomes ready even if the kubelet cannot reach the sidecar over
// the network, as in a service mesh with strict mutual TLS.
func TestStrictMesh(t *testing.T) {
	if !here.own {
		t.Skip("changes node routing, which needs the cluster of `make cluster`")
	}
	s := newSpace(t)
	const (
		rule = "nsenter -t 1 -m -n /sbin/ip rule %s pref 10 ipproto tcp dport 9440 prohibit"
		ask  = `nsenter -t 1 -m -n timeout 5 bash -c 'exec 3<>/dev/tcp/%s/9440 && printf "GET /readyz HTTP/1.0\r\n\r\n" >&3 && head -1 <&3' 2>&1 || echo refused`
	)
	s.apply(barePod("before", annotated("data"), "", writerContainer("data")))
	p := s.ready("before")
	response := func() string {
		output, err := s.k.execOnNode(t.Context(), p.Spec.NodeName, fmt.Sprintf(ask, p.Status.PodIP))
		require.NoError(t, err)
		return output
	}
	require.Contains(t, response(), "200 OK", "the port must be reachable before it is blocked")
	nodes, err := s.k.nodeAgents(t.Context())
	require.NoError(t, err)
	for node := range nodes {
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
			defer cancel()
			_, err := s.k.execOnNode(ctx, node, fmt.Sprintf(rule, "del")+" 2>/dev/null; true")
			require.NoError(t, err)
		})
		_, err := s.k.execOnNode(t.Context(), node, fmt.Sprintf(rule, "del")+" 2>/dev/null; "+fmt.Sprintf(rule, "add")+" || exit 1")
		require.NoError(t, err)
	}
	require.Contains(t, response(), "refused")
	s.apply(barePod("p", annotated("data"), "", writerContainer("data")))
	s.ready("p")
	s.waitForResume("p")
}

// TestHostNetwork runs two hostNetwork pods with volumes on one node. Their sidecars must not
// listen on a node port, and must recover from a kill like any other sidecar.
func TestHostNetwork(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	// The other Pod Security levels reject hostNetwork pods.
	s.kubectl("label", "namespace", s.name, "--overwrite", "pod-security.kubernetes.io/enforce=privileged")
	node := s.someNode()
	for _, name := range []string{"a", "b"} {
		s.apply(barePod(name, annotated("data"), "hostNetwork: true, nodeSelector: {kubernetes.io/hostname: "+node+"},", writerContainer("data")))
	}
	for _, name := range []string{"a", "b"} {
		s.ready(name)
		s.waitForResume(name)
		s.restartSidecar(name)
		s.inSync("data-"+name, 3)
		require.Zero(t, restarts(s.ready(name), "writer"), "the writer of %s saw an error", name)
	}
	ports, err := s.k.execOnNode(t.Context(), node, "cat /proc/1/net/tcp /proc/1/net/tcp6")
	require.NoError(t, err)
	require.Contains(t, ports, ":280A ", "the node's socket table must list the kubelet's port 10250")
	require.NotContains(t, ports, ":24E0 ", "port 9440")
}
