//go:build kube

package kube

import (
	"context"
	"flag"
	"math/rand/v2"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

var stressTime = flag.Duration("stress", time.Minute, "how long TestNoFalseAlarms applies each load")

// newChaosOfEachKind starts a file system, a block volume, a raw device, a remote mount and a shared volume.
func newChaosOfEachKind(t *testing.T) *chaos {
	startSnapshotController(t)
	c, plain := newChaos(t, remoteTuning), workloadKind{claim: true, mount: localMount}
	for _, k := range []workloadKind{{postgres: true, mount: localMount}, {block: true, mount: localMount},
		plain.asDevice(), plain.through(remoteMount), plain.through(sharedMount)} {
		c.start(k)
	}
	c.verify(c.workloads...)
	return c
}

// TestGrayFailures injects each gray fault of TestChaos once, on the nodes of different volumes' owners.
func TestGrayFailures(t *testing.T) {
	c := newChaosOfEachKind(t)
	for i, f := range slices.DeleteFunc(selectedFaults(t), func(f fault) bool { return !f.gray }) {
		inject, w := f.inject, c.workloads[(i+2)%len(c.workloads)]
		f.inject = func(c *chaos, target faultTarget) error {
			target.node = c.object(w.volume).Status.OwnerNode
			c.logf("the target is %s, which owns %s", target.node, w)
			return inject(c, target)
		}
		c.round(rand.New(rand.NewPCG(c.seed, 0)), f, nil)
		c.verify(c.workloads...)
		c.endExcuses()
	}
	c.finish()
}

// TestIsolatedNode checks what users see of a pod whose node reaches only the API server.
func TestIsolatedNode(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	node, others := p.Spec.NodeName, otherThan(p.Spec.NodeName)
	s.kubectl(append([]string{"cordon"}, others...)...)
	defer s.drop(node)
	s.drop(node, between("", others...)...)

	s.until("the event PodNotMoved", func() bool { return len(s.eventsOf(s.name, "PodNotMoved")) > 0 })
	require.Equal(t, v1alpha1.StateUnavailable, s.object("data-db-0").Status.Summary.State)
	require.NotEmpty(t, s.eventsOf(s.name, "Blocked"))
	diagnosis, err := s.remora("doctor")
	require.Error(t, err)
	require.Contains(t, diagnosis+err.Error(), "pod db-0 on node "+node+" are blocked, because it cannot reach "+strings.Join(others, " and "))
	require.Contains(t, s.logs("db-0", "remora"), "writes are blocked")
	_, metrics := s.scrape(p.Status.PodIP+":9440", "")
	require.Regexp(t, `remora_volume_blocked_seconds{.*} \d\d`, metrics)

	s.kubectl(append([]string{"uncordon"}, others...)...)
	next := s.podAfter(p)
	require.NotEqual(t, node, next.Spec.NodeName)
	s.waitForWrites(next)
	s.drop(node)
	s.requireSameReplicas("data-db-0")
}

// TestLossyNode drops a quarter of the packets of the pod's node, so that a few commits still succeed.
func TestLossyNode(t *testing.T) {
	s := newFaultySpace(t)
	p := s.startDatabase()
	node, began := p.Spec.NodeName, time.Now()
	defer s.drop(node)
	s.drop(node, between("numgen random mod 4 == 0", otherThan(node)...)...)
	next := s.podAfter(p)
	require.NotEqual(t, node, next.Spec.NodeName)
	s.waitForWrites(next)
	t.Logf("FIGURE writes have resumed after %v", time.Since(began).Round(time.Second))
}

// TestSlowDisks lets a backlog grow on the disk of each kind of owner. Only an ordinary volume's pod must move.
func TestSlowDisks(t *testing.T) {
	startSnapshotController(t)
	c := newChaos(t, remoteTuning)
	for _, mount := range []mountKind{localMount, remoteMount, sharedMount} {
		w := c.newWorkload(workloadKind{claim: true, mount: mount})
		w.atReplica = true
		c.launch(w)
		c.verify(w)
		c.awaitRedundancy()
		before := c.podOf(w)
		c.leaveSlowDisk(w)
		require.Equal(t, mount == localMount, c.podOf(w).UID != before.UID, w.String())
		c.awaitRedundancy()
		require.Contains(t, c.mustRemora("verify", w.volume), "all replicas are the same")
		c.remove(w)
	}
}

func (c *chaos) leaveSlowDisk(w *workload) {
	node, began := c.object(w.volume).Status.OwnerNode, time.Now()
	if w.mount == localMount {
		c.excuse(node)
		defer c.endExcuses()
	}
	defer c.throttleDisk(node, 0)
	c.throttleDisk(node, 4)
	c.must("exec", w.resource(), "-c", "app", "--", "sh", "-c", `(for i in $(seq 100); do
dd if=/dev/zero of=/data/bulk bs=1M count=4 conv=fsync,notrunc; sleep 0.2; done) >/dev/null 2>&1 &`)
	c.await(w.String()+" to leave "+node, func() bool { return c.object(w.volume).Status.OwnerNode != node })
	c.verify(w)
	c.logf("FIGURE %s has left its slow disk after %v", w, time.Since(began).Round(time.Second))
}

// TestNoFalseAlarms slows everything down alike, beside a node that could take pods and replicas.
func TestNoFalseAlarms(t *testing.T) {
	c := newChaosOfEachKind(t)
	c.awaitRedundancy()
	c.addEmptyNode("n4")
	defer c.removeNode("n4")
	for _, load := range []struct {
		name  string
		apply func(ctx context.Context, node string)
	}{{"packet loss", c.losePackets}, {"saturated CPUs", saturateCPUs}, {"saturated disks", c.saturateDisk}} {
		ctx, cancel := context.WithTimeout(t.Context(), *stressTime)
		var running sync.WaitGroup
		before := c.acknowledged.Load()
		for _, node := range allNodes {
			running.Go(func() { load.apply(ctx, node) })
		}
		running.Wait()
		cancel()
		c.logf("FIGURE %v of %s: %d writes acknowledged", *stressTime, load.name, c.acknowledged.Load()-before)
		c.verify(c.workloads...)
		for _, reason := range []string{"PodMoved", "PodNotMoved", "PodFailedOver", "CopyExchanged", "CopyLost"} {
			require.Empty(t, c.eventsOf(c.name, reason), load.name)
		}
		c.logf("FIGURE so far, %d events Blocked and %d Degraded", len(c.eventsOf(c.name, "Blocked")), len(c.eventsOf(c.name, "Degraded")))
	}
}

func (s *space) losePackets(ctx context.Context, node string) {
	defer s.drop(node)
	s.drop(node, between("numgen random mod 100 lt 5", otherThan(node)...)[0])
	<-ctx.Done()
}

func saturateCPUs(ctx context.Context, _ string) {
	var spinning sync.WaitGroup
	for range runtime.NumCPU() {
		spinning.Go(func() { _ = exec.CommandContext(ctx, "sh", "-c", "while :; do :; done").Run() }) // it is killed
	}
	spinning.Wait()
}

// saturateDisk allows fewer writes than the workloads need.
func (s *space) saturateDisk(ctx context.Context, node string) {
	defer s.throttleDisk(node, 0)
	s.throttleDisk(node, 10)
	<-ctx.Done()
}
