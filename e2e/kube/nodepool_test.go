//go:build kube

package kube

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

var poolGrace = flag.Duration("pool-grace", 5*time.Minute, "how long after cordoning the old nodes TestBlueGreenUpgrade deletes them")

// addEmptyNode starts a node with an empty data disk, as a node pool does, and waits for Remora there.
func (s *space) addEmptyNode(node string) {
	began := time.Now().Truncate(time.Second)
	require.NoError(s.t, s.startEmptyNode(s.t.Context(), node))
	s.until(node+" to be ready", func() bool { return s.pluginRestarted(node, began) })
}

// startEmptyNode does not fail the test, so any goroutine may call it.
func (s *space) startEmptyNode(ctx context.Context, node string) error {
	if err := errors.Join(os.RemoveAll(s.dataPath(node)), s.k.cluster(ctx, "node-up", node)); err != nil || slices.Contains(allNodes, node) {
		return err // the first three nodes keep their images
	}
	ctx, cancel := context.WithTimeout(ctx, *waitTimeout)
	defer cancel()
	for s.k.cluster(ctx, "exec", node, "ctr", "--connect-timeout=1s", "version") != nil && ctx.Err() == nil {
		pause(ctx, 300*time.Millisecond)
	}
	bin := filepath.Join(s.k.root, "bin")
	return s.k.cluster(ctx, "load", "--node="+node, filepath.Join(bin, "remora-image.tar"), filepath.Join(bin, "e2e-images.tar"))
}

// removeNode evacuates and drains a node, and then deletes it.
func (s *space) removeNode(node string) {
	if !s.t.Failed() {
		s.mustRemora("evacuate", node)
		s.kubectl("drain", node, "--force", "--ignore-daemonsets", "--delete-emptydir-data", "--pod-selector=app.kubernetes.io/name!=remora-guard",
			"--disable-eviction")
		s.mustRemora("evacuate", node, "--wait="+waitTimeout.String())
	}
	s.deleteNode(node)
	require.NoError(s.t, os.RemoveAll(s.dataPath(node)))
}

// deleteNode powers a node off, and deletes it with the pods that Kubernetes would collect later.
func (s *space) deleteNode(node string) {
	s.clusterCommand("node-kill", node)
	s.kubectl("delete", "node", node)
	_, err := s.k.run(s.t.Context(), "", "delete", "pods", "-A", "--force", "--field-selector", "spec.nodeName="+node)
	require.NoError(s.t, err)
}

// disrupt drains a node as Karpenter 1.15 does. It taints the node without cordoning it, ignores
// the pods that tolerate the taint, and evicts critical pods last. A pod whose budget allows no
// disruption would keep Karpenter from choosing the node at all.
func (s *space) disrupt(node string) {
	ctx := s.t.Context()
	taint := corev1.Taint{Key: "karpenter.sh/disrupted", Effect: corev1.TaintEffectNoSchedule}
	s.until("budgets that allow a disruption", func() bool {
		var budgets policyv1.PodDisruptionBudgetList
		return s.k.objects.List(ctx, &budgets) == nil && !slices.ContainsFunc(budgets.Items, func(b policyv1.PodDisruptionBudget) bool {
			return b.Status.ExpectedPods > 0 && b.Status.DisruptionsAllowed == 0
		})
	})
	s.kubectl("taint", "node", node, taint.ToString())
	s.until("the eviction of the pods on "+node, func() bool {
		var pods corev1.PodList
		require.NoError(s.t, s.k.objects.List(ctx, &pods, client.MatchingFields{"spec.nodeName": node}))
		byCritical := map[bool][]corev1.Pod{}
		for _, p := range pods.Items {
			tolerates := slices.ContainsFunc(p.Spec.Tolerations, func(t corev1.Toleration) bool {
				return t.ToleratesTaint(logr.Discard(), &taint, false)
			})
			if critical := strings.HasPrefix(p.Spec.PriorityClassName, "system-"); !tolerates {
				byCritical[critical] = append(byCritical[critical], p)
			}
		}
		for _, p := range byCritical[len(byCritical[false]) == 0] {
			_ = s.k.objects.SubResource("eviction").Create(ctx, &p, &policyv1.Eviction{}) // retried
		}
		return len(byCritical) == 0
	})
}

// TestNodePoolIsReplaced replaces every node twice under pgbench: as Karpenter does, and then as a
// surge upgrade that cordons the whole pool. A new node takes the name of the one before it.
// Nothing but the guards makes a step wait for the replicas.
func TestNodePoolIsReplaced(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(statefulSet("pg", 1, postgresServer()))
	s.initPostgres(s.ready("pg-0"))
	s.inSync("data-pg-0", 3)
	s.until("the guards", func() bool { return len(s.readyPods("guard")) == 3 })
	load := s.startPostgresLoad("pg-0")
	defer load.stop()
	spare := "n4"
	replace := func(node string, drain func()) {
		s.addEmptyNode(spare)
		began := time.Now()
		drain()
		t.Logf("FIGURE %s drained in %v", node, time.Since(began).Round(time.Second))
		s.deleteNode(node)
		s.waitForLoad(load) // the disk is gone for good, so commits prove a quorum without it
		spare = node
	}
	for _, node := range allNodes {
		replace(node, func() {
			s.disrupt(node)
			require.False(t, volume.HasMember(new(s.object("data-pg-0").Volume()), node), "%s still has a replica", node)
		})
	}
	pool := []string{"n1", "n2", "n4"}
	s.kubectl(append([]string{"cordon"}, pool...)...)
	for _, node := range pool {
		replace(node, func() {
			require.NoError(t, s.drainNode(node, *waitTimeout))
		})
	}
	s.until("the last replica to be replaced", func() bool { return !volume.HasMember(new(s.object("data-pg-0").Volume()), "n4") })
	s.requireSameReplicas("data-pg-0")
	p, numbers := s.waitForLoad(load), load.stop()
	s.requireCommits(p, numbers)
	require.Empty(t, s.eventsOf(s.name, "NoMajority"))
	t.Logf("FIGURE %d commits acknowledged, none lost", len(numbers))
}

// TestBlueGreenUpgrade cordons all nodes under pgbench, adds three, and then deletes the old ones without
// evicting any pod.
func TestBlueGreenUpgrade(t *testing.T) {
	s, green := newFaultySpace(t), []string{"n4", "n5", "n6"}
	s.labelZones()
	s.apply(statefulSet("pg", 1, postgresServer()))
	s.initPostgres(s.ready("pg-0"))
	s.inSync("data-pg-0", 3)
	load := s.startPostgresLoad("pg-0")
	defer load.stop()
	s.waitForLoad(load)

	s.kubectl(append([]string{"cordon"}, allNodes...)...)
	began := time.Now()
	defer func() {
		for _, node := range allNodes {
			s.addEmptyNode(node)
		}
		for _, node := range green {
			s.removeNode(node)
		}
	}()
	for i, node := range green {
		s.apply(fmt.Sprintf("{apiVersion: v1, kind: Node, metadata: {name: %s, labels: {%s: %c}}}", node, corev1.LabelTopologyZone, 'a'+i))
		s.addEmptyNode(node)
	}
	s.until("a quorum on the new nodes", func() bool {
		isNew := func(m v1alpha1.Member) bool { return m.Votes() && slices.Contains(green, m.Node) }
		members := s.object("data-pg-0").Status.Members
		return len(members) == 3 && len(slices.DeleteFunc(members, isNew)) == 1
	})
	t.Logf("FIGURE two replicas were on new nodes %v after the cordon", time.Since(began).Round(time.Second))
	pause(t.Context(), *poolGrace-time.Since(began))
	s.clusterCommand(append([]string{"node-kill"}, allNodes...)...)
	for _, node := range allNodes {
		s.deleteNode(node)
	}

	s.waitForLoad(load)
	s.awaitReplicasOn("data-pg-0", green...)
	s.requireSameReplicas("data-pg-0")
	p, numbers := s.waitForLoad(load), load.stop()
	s.requireCommits(p, numbers)
	t.Logf("FIGURE %d commits acknowledged, none lost", len(numbers))
	s.kubectl("delete", "statefulset/pg", "--cascade=foreground")
	s.kubectl("delete", "volumes.remora.dev/data-pg-0")
}
