//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// exportTo makes all components export spans and metrics until the test ends. Sidecars use HTTP, and
// the others gRPC.
func (s *space) exportTo(c *tracing) {
	const args = "/spec/template/spec/containers/0/args/"
	s.t.Cleanup(func() {
		ctx := context.WithoutCancel(s.t.Context())
		_, err := s.k.run(ctx, "", "-n", "remora-system", "set", "env", "daemonset,deployment", "--all",
			"OTEL_EXPORTER_OTLP_ENDPOINT-", "OTEL_METRICS_EXPORTER-", "OTEL_METRIC_EXPORT_INTERVAL-")
		require.NoError(s.t, errors.Join(err, s.k.install(ctx, "self-signed")))
	})
	var patch []string
	for _, flag := range []string{"endpoint=http://" + c.http, "inherit", "variable=OTEL_METRIC_EXPORT_INTERVAL=10000"} {
		patch = append(patch, fmt.Sprintf(`{"op": "add", "path": "%s-", "value": "--otlp-%s"}`, args, flag))
	}
	s.system("patch", "deployment/remora-webhook", "--type=json", "-p", "["+strings.Join(patch, ",")+"]")
	s.system("set", "env", "daemonset,deployment", "--all", "OTEL_EXPORTER_OTLP_ENDPOINT=grpc://"+c.grpc,
		"OTEL_METRICS_EXPORTER=otlp", "OTEL_METRIC_EXPORT_INTERVAL=20000")
	require.NoError(s.t, s.k.rolledOut(s.t.Context()))
	s.awaitOldPods()
}

// awaitOldPods waits until the pods that a rollout has replaced are gone.
func (s *space) awaitOldPods() {
	s.until("the replaced pods to end", func() bool {
		out, err := s.k.run(s.t.Context(), "", "-n", "remora-system", "get", "pods")
		return err == nil && !strings.Contains(out, "Terminating")
	})
}

// TestWorkflowTraces finds a pod's start, a rebuild, a snapshot and a failover in Jaeger, each as one
// trace with spans from all processes that took part.
func TestWorkflowTraces(t *testing.T) {
	s, c := newFaultySpace(t), startTracing(t)
	s.exportTo(c)
	s.backedClass(newBackup(t), "")
	s.kubectl("patch", "volumeclass", s.name, "--type=merge", "-p", `{"spec": {"replicas": 1}}`)
	s.applyBacked(database(1), s.name, "")
	p := s.ready("db-0")
	s.waitForWrites(p)
	opening := []string{"volume.open", "volume.replica", "volume.ownership", "volume.mount", "volume.first_io"}
	c.requireTrace(s.name, "pod.start", map[string][]string{"webhook": {"pod.admission"},
		"controller": {"pod.schedule", "pod.containers"}, "node": {"node.publish"}, "sidecar": opening})

	s.kubectl("exec", "db-0", "-c", "writer", "--", "tools", "fill", "/data", "40", "0")
	require.NoError(t, s.setSpec("data-db-0", `{"replicas": 3}`))
	s.inSync("data-db-0", 3)
	c.requireTrace(s.name, "rebuild", map[string][]string{
		"controller": {"rebuild.join"}, "keeper": {"rebuild.state_transfer", "rebuild.content"}})

	s.mustRemora("snapshot", "create", "traced", "-l", "app=db")
	c.requireTrace(s.name, "snapshot", map[string][]string{"controller": {"snapshot.take", "snapshot.store"},
		"node": {"node.forward"}, "sidecar": {"snapshot.freeze", "snapshot.create", "bucket.put"}, "keeper": {"keeper.relay"}})

	s.clusterCommand("node-kill", p.Spec.NodeName)
	s.waitForWrites(s.podAfter(p))
	c.requireTrace(s.name, "failover", map[string][]string{"node": {"node.publish"}, "sidecar": opening,
		"controller": {"failover.detect", "failover.decide", "controller.force_delete", "pod.create", "pod.schedule"}})
	s.clusterCommand("node-up", p.Spec.NodeName)
	s.waitForHealthyCluster()

	for _, prefix := range []string{"admission", "controller", "node", "keeper", "fuse"} {
		c.awaitLog("\nremora_" + prefix + "_")
	}
}
