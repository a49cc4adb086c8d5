//go:build kube

package kube

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TestClassApply changes a class under two pods, and applies it against a disruption budget.
func TestClassApply(t *testing.T) {
	s := newLocalSpace(t)
	s.class(s.name, "{replicas: 1}")
	s.apply(withClass(statefulSet("db", 2, writerContainer("data", "-pause", "20ms")), s.name))
	first := s.ready("db-0")
	s.ready("db-1")
	s.kubectl("exec", "db-0", "-c", "writer", "--", "tools", "fill", "/data", "40", "0")
	require.NoError(t, s.setSpec("data-db-0", `{"rebuildRate": "4Mi"}`))
	s.apply(`{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: db}, spec: {maxUnavailable: 0, selector: {matchLabels: {app: db}}}}`)
	require.NoError(t, s.patchClass(`{"replicas":3,"durability":"write"}`))
	require.Contains(t, s.mustRemora("status"), "class apply: replicas: 3, durability: write")
	require.Equal(t, 4, strings.Count(s.mustRemora("class", "apply", s.name, "--dry-run"), "\n"))
	require.Len(t, s.object("data-db-0").Status.Members, 1)

	_, err := s.remora("class", "apply", s.name, "--timeout=2s")
	require.ErrorContains(t, err, "volume data-db-0 is", "the command must wait for the rebuild")
	s.inSync("data-db-0", 3)
	_, err = s.remora("class", "apply", s.name, "--timeout=20s")
	require.ErrorContains(t, err, "PodDisruptionBudget")
	require.Equal(t, first.UID, s.pod("db-0").UID)
	s.kubectl("patch", "pdb", "db", "--type=merge", "-p", `{"spec":{"maxUnavailable":1}}`)
	s.mustRemora("class", "apply", s.name)
	require.Contains(t, s.mustRemora("class", "apply", s.name), "are in line")
	require.Positive(t, s.waitForResume("db-0"))
	require.Equal(t, "3/3", s.object("data-db-1").Status.Copies)
}

// TestOverview finds a claim in the views of the cluster, and then its slowest file.
func TestOverview(t *testing.T) {
	parallel(t)
	s := newLocalSpace(t)
	s.annotateNamespace(v1alpha1.AnnotationBudget, "1Gi")
	s.apply(claimedStatefulSet("db", "remora", "100Mi",
		shell("app", "data", "mkdir -p /data/pg; while :; do echo x >>/data/pg/wal; sync /data/pg/wal; sleep 0.1; done")))
	s.ready("db-0")
	s.until("the budget", func() bool { return strings.Contains(s.mustRemora("capacity"), "(10%)") })
	var all struct {
		Disks   []struct{ Promised, Free int64 }
		Volumes []struct{ Namespace, Name, Claim, Workload string }
	}
	require.NoError(t, json.Unmarshal([]byte(s.mustRemora("top", "-A", "--once", "-o", "json")), &all))
	require.Len(t, all.Disks, len(allNodes))
	require.GreaterOrEqual(t, all.Disks[0].Promised, int64(100<<20))
	name := s.bound("data-db-0")
	require.Contains(t, all.Volumes, struct{ Namespace, Name, Claim, Workload string }{s.name, name, "data-db-0", "StatefulSet/db"})

	s.until("the paths", func() bool {
		screen := s.mustRemora("top", "--once")
		return strings.Contains(screen, "directory /pg:") && strings.Contains(screen, "path=/pg/wal")
	})
	require.Contains(t, s.mustRemora("trace", "--once", "--last=24h", "--slow=0"), "path=/pg/wal")
	require.Equal(t, "/pg/wal\n", s.mustRemora("trace", "path", name, strings.TrimSpace(s.inPod("db-0", "stat -c %i /data/pg/wal"))))
}
