//go:build kube

package kube

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

const coldPostgresLimit = 96 * mebibyte

// TestColdPostgres runs PostgreSQL on a volume that is at least four times its evictAbove, through
// the loss of its node, a keeper rollout, an API server outage and an etcd restore. A new cluster
// then restores it from only the bucket and the recovery key.
func TestColdPostgres(t *testing.T) {
	const class = "evictAbove: 96Mi,"
	b, s := newColdSpace(t, class)
	s.restoreNodesAfterTest()
	manifest := tolerateNodeLoss(statefulSet("pg", 1, postgresServer()))
	s.applyBacked(manifest, s.name, "")
	p := s.ready("pg-0")
	s.initPostgres(p)
	s.postgres(p, "pgbench", "-i", "-q", "-s20")
	s.postgres(p, "psql", "-c", "checkpoint")
	used := s.tierOf("pg-0").Used
	require.GreaterOrEqual(t, used, uint64(4*coldPostgresLimit))
	s.awaitCold("pg-0", used-2*coldPostgresLimit)
	s.inSync("data-pg-0", 3)
	s.clusterCommand("etcd-save")

	lost := p.Spec.NodeName
	numbers, cut := s.killNodeUnderLoad(p)
	p = s.podAfter(p)
	s.until("a commit on the new node", func() bool { return s.commits(p) })
	t.Logf("FIGURE %d MiB with evictAbove %d MiB: first commit %v after the node loss", used/mebibyte,
		coldPostgresLimit/mebibyte, time.Since(cut).Round(time.Second))
	s.clusterCommand("node-up", lost)
	s.requireCommits(p, numbers)
	s.waitForHealthyCluster()

	s.underColdLoad(b, p, "a keeper rollout", func() {
		s.system("rollout", "restart", "daemonset/remora-keeper")
		s.system("rollout", "status", "daemonset/remora-keeper", "--timeout=10m")
	})
	s.waitForHealthyCluster()
	keeper := strings.Fields(s.processes(s.readyPods("keeper")[p.Spec.NodeName], "keeper")[0])[0]
	s.underColdLoad(b, p, "an API server outage of "+outage.String(), func() {
		s.clusterCommand("api-down")
		s.inNode(p.Spec.NodeName, "kill -9 "+keeper) // its successor cannot read the class
		time.Sleep(*outage)
	})
	s.clusterCommand("api-up")
	s.requireCommits(p, numbers)

	s.clusterCommand("etcd-restore")
	for _, node := range allNodes { // Kubernetes requires a kubelet restart after an etcd restore
		s.clusterCommand("node-kill", node)
		s.clusterCommand("node-up", node)
	}
	s.until("a commit after the etcd restore", func() bool { p = s.pod("pg-0"); return p != nil && s.commits(p) })
	s.requireCommits(p, numbers)
	s.requireSameReplicas("data-pg-0")
	s.waitForHealthyCluster()
	s.postgres(p, "psql", "-c", "checkpoint")
	s.mustRemora("snapshot", "create", "last", "-l", "app=pg")

	s.replaceCluster()
	s.backedClass(b, class)
	s.systemSecret("remora-recovery", "--from-file="+b.keyFile)
	before := b.packBytes.Load()
	s.applyBacked(manifest, s.name, "@last")
	s.until("the first query", func() bool {
		p = s.pod("pg-0")
		return p != nil && p.Status.PodIP != "" &&
			postgresClient(t.Context(), p, "psql", "-c", "select abalance from pgbench_accounts where aid = 1").Run() == nil
	})
	downloaded, v := b.packBytes.Load()-before, s.tierOf("pg-0")
	t.Logf("FIGURE first query in a new cluster with %d of %d MiB local; all nodes downloaded %d MiB",
		(v.Used-v.InBucket)/mebibyte, v.Used/mebibyte, downloaded/mebibyte)
	require.Less(t, v.Used-v.InBucket, v.Used/10)
	s.requireCommits(p, numbers)
	s.requireSameReplicas("data-pg-0")
}

// underColdLoad runs a fault while pgbench reads and writes cold data. No transaction may fail.
func (s *space) underColdLoad(b *backup, p *corev1.Pod, what string, fault func()) {
	s.t.Helper()
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	before, failed := b.packBytes.Load(), make(chan string, 1)
	go func() {
		defer close(failed)
		for ctx.Err() == nil {
			if out, err := postgresClient(s.t.Context(), p, "pgbench", "-n", "-c2", "-R20", "-T5").CombinedOutput(); err != nil {
				failed <- string(out)
				return
			}
		}
	}()
	fault()
	stop()
	require.Empty(s.t, <-failed, "pgbench failed during %s", what)
	require.Greater(s.t, b.packBytes.Load(), before, "the load must read cold data")
	s.t.Logf("FIGURE no failed transaction during %s, with %d MiB read from the bucket", what,
		(b.packBytes.Load()-before)/mebibyte)
}
