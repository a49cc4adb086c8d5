//go:build kube

package kube

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// TestStatefulSet runs a writer and SQLite in one pod under the Pod Security level "restricted".
// Neither may see an error while the sidecar is killed repeatedly. After the pod is deleted, its
// successor must find all the data.
func TestStatefulSet(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(statefulSet("db", 1, busyWriter("data"), shell("sqlite", "data", sqliteScript)))
	s.ready("db-0")
	for i := range *kills {
		s.restartSidecar("db-0")
		p := s.ready("db-0")
		require.Zero(t, restarts(p, "writer"), "kill %d: the writer saw an error", i)
		require.Zero(t, restarts(p, "sqlite"), "kill %d: SQLite saw an error", i)
	}
	s.restartSidecarContainer("db-0") // only once, to avoid the kubelet's restart backoff
	t.Logf("%d kills; the writer: %s", *kills, tail(s.logs("db-0", "writer"), 1))

	uid := s.pod("db-0").UID
	s.kubectl("delete", "pod", "db-0")
	s.until("the next pod", func() bool { p := s.pod("db-0"); return p != nil && p.UID != uid })
	s.ready("db-0")
	s.until("the next writer", func() bool { return len(s.logs("db-0", "writer")) > 0 })
	require.NotContains(t, s.logs("db-0", "writer"), "resumed at 0,")
	s.requireIntactSQLite("db-0")
}

// TestReadiness checks that a pod becomes unready, with an event, when its volume is not served for
// half a minute. Once the sidecar resumes, the pod must become ready again, and its application
// must have seen no error.
func TestReadiness(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.apply(barePod("p", annotated("data"), "", writerContainer("data")))
	p := s.ready("p")
	all := s.processes(p, "remora")
	pid, _, _ := strings.Cut(all[len(all)-1], " ")
	_, err := s.k.execOnNode(t.Context(), p.Spec.NodeName, "kill -STOP "+pid)
	require.NoError(t, err)
	s.until("the pod to become unready", func() bool { p := s.pod("p"); return p != nil && !condition(p, corev1.PodReady) })
	s.until("the readiness probe event", func() bool {
		out, err := s.try("get", "events", "--field-selector=involvedObject.name=p,reason=Unhealthy", "-o", "jsonpath={.items[*].message}")
		return err == nil && strings.Contains(out, "Readiness probe failed")
	})
	_, err = s.k.execOnNode(t.Context(), p.Spec.NodeName, "kill -CONT "+pid)
	require.NoError(t, err)
	require.Zero(t, restarts(s.ready("p"), "writer"), "the writer saw an error")
}
