//go:build kube

package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// These tests run pods that work with other storage classes, and must work unchanged with Remora's.

// claimedJob returns a Job on a claim. Both arguments that start with more hold extra fields, each
// followed by a comma.
func claimedJob(name, claim, moreJob, morePod, script string) string {
	return fmt.Sprintf(`{apiVersion: batch/v1, kind: Job, metadata: {name: %s}, spec: {%s template: %s}}`,
		name, moreJob, claimTemplate(name, "restartPolicy: Never, "+morePod+usesClaim(claim), shell("app", "data", script)))
}

// TestJobWithFailurePolicyFailsOver powers off the node of a Job that replaces only failed pods. The
// failover must match the policy's rule for disruptions, because the Job tolerates no failure.
func TestJobWithFailurePolicyFailsOver(t *testing.T) {
	s := newFaultySpace(t)
	const policy = "backoffLimit: 0, podFailurePolicy: {rules: [{action: Ignore, onPodConditions: [{type: DisruptionTarget}]}]},"
	s.apply(claim("work", "remora", "64Mi") + "\n---\n" + tolerateNodeLoss(claimedJob("job", "work", policy, "",
		"[ -e /data/begun ] && exit; echo >/data/begun; sync /data/begun /data; echo begun; exec tools wait")))
	p := s.ready(s.podOf("app=job"))
	s.inSync(s.bound("work"), 3)
	s.until("the first write", func() bool { return strings.Contains(s.logs(p.Name, "app"), "begun") })
	s.clusterCommand("node-kill", p.Spec.NodeName)
	s.until("the Job to succeed", func() bool { return s.kubectl("get", "job", "job", "-o=jsonpath={.status.succeeded}") == "1" })
}

// TestJobWaitsForAClaim schedules the pod of a Job on another node than the one that uses its claim.
func TestJobWaitsForAClaim(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	const elsewhere = `schedulingGates: [{name: example.com/queue}], affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [
{weight: 100, preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [n2]}]}}]}},`
	s.apply(claim("work", "remora", "64Mi") + "\n---\n" + claimedJob("second", "work", "backoffLimit: 0,", elsewhere, "cat /data/first"))
	second := s.podOf("app=second")
	s.apply(claimedJob("first", "work", "", "nodeSelector: {kubernetes.io/hostname: n1},", "sleep 40; echo >/data/first"))
	s.ready(s.podOf("app=first"))
	s.kubectl("patch", "pod", second, "--type=json", "-p", `[{"op": "remove", "path": "/spec/schedulingGates"}]`)
	s.until("the second Job to end", func() bool { return s.kubectl("get", "job", "second", "-o=jsonpath={.status.conditions}") != "" })
	require.Equal(t, "n2 Succeeded", s.kubectl("get", "pod", second, "-o=jsonpath={.spec.nodeName} {.status.phase}"))
}

// TestApplicationOnTheSidecarsPort runs servers on port 9440, which ClickHouse uses for TLS.
func TestApplicationOnTheSidecarsPort(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	server := shell("app", "data", "echo served >/data/index.html; httpd -p 9440 -h /data; exec tools wait")
	declared := strings.Replace(server, "command:", "ports: [{containerPort: 9440}], command:", 1)
	s.apply(strings.Join([]string{claim("declared", "remora", "64Mi"), barePod("declared", "", usesClaim("declared"), declared),
		claim("annotated", "remora", "64Mi"), barePod("annotated", `annotations: {remora.dev/port: "9500"}`, usesClaim("annotated"), server)}, "\n---\n"))
	for _, pod := range []string{"declared", "annotated"} {
		s.ready(pod)
		s.until("the server of "+pod, func() bool {
			out, _ := s.try("exec", pod, "-c", "app", "--", "wget", "-qO-", "http://127.0.0.1:9440/")
			return out == "served\n"
		})
		s.until("top to reach the sidecar of "+pod, func() bool {
			out, _ := s.remora("top", "--once")
			return strings.Contains(out, "(claim "+pod+", pod "+pod+")")
		})
	}
}
