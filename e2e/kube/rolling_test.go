//go:build kube

package kube

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// floodScript overwrites 128 MiB as fast as the volume allows, and logs a line after every 32 MiB.
// It exits at the first error. It waits for the file /data/start, because initdb would take minutes
// beside it.
const floodScript = `set -e; trap 'exit 0' TERM
until [ -e /data/start ]; do sleep 0.2; done
dd if=/dev/urandom of=/tmp/random bs=1M count=32 status=none
while :; do for i in 0 1 2 3; do dd if=/tmp/random of=/data/flood$i bs=1M conv=notrunc status=none; echo written; done; done`

// TestRollingRestart drains and restarts all three nodes in turn, under pgbench and a writer that
// runs at full speed on the same volume. Like a node upgrade, it starts each drain as soon as the
// previous node is ready, so only the guards make it wait for the replicas.
func TestRollingRestart(t *testing.T) {
	s := newFaultySpace(t)
	s.apply(statefulSet("pg", 1, postgresServer(), shell("flood", "data", floodScript)))
	p := s.ready("pg-0")
	s.initPostgres(p)
	s.inPod("pg-0", "touch /data/start; sync /data")
	s.inSync("data-pg-0", 3)
	s.until("the guards", func() bool { return len(s.readyPods("guard")) == 3 })
	members := s.object("data-pg-0").Status.Members
	load := s.startPostgresLoad("pg-0")
	defer load.stop()
	s.waitForLoad(load)

	began := time.Now()
	for left := slices.Clone(allNodes); len(left) > 0; {
		// Prefer the pod's node, because moving the leader discards its retained log.
		i := max(slices.Index(left, p.Spec.NodeName), 0)
		node, start := left[i], time.Now()
		left = slices.Delete(left, i, i+1)
		require.NoError(t, s.drainNode(node, *waitTimeout))
		drained := time.Since(start)
		s.waitForLoad(load)
		permitted := s.stopKeeper(node)
		s.clusterCommand("node-kill", node)
		p = s.waitForLoad(load) // the other two replicas must be a working quorum
		s.clusterCommand("node-up", node)
		s.until(node+" to be ready", func() bool { return s.pluginRestarted(node, start.Add(drained)) })
		s.kubectl("uncordon", node)
		t.Logf("FIGURE %s: drained in %v, keeper stopped in %v, back in service after %v; the pod is on %s", node,
			drained.Round(time.Second), permitted.Round(time.Second), time.Since(start).Round(time.Second), p.Spec.NodeName)
	}
	inSyncAfter := s.requireSameReplicas("data-pg-0")
	p = s.waitForLoad(load)
	numbers := load.stop()
	s.requireCommits(p, numbers)
	require.Equal(t, members, s.object("data-pg-0").Status.Members, "a restart must not replace a replica")
	t.Logf("FIGURE %d commits acknowledged in %v, none lost; 3/3 %v after the last node was back",
		len(numbers), time.Since(began).Round(time.Second), inSyncAfter)
}

// stopKeeper shuts a node's keeper down gracefully, and checks that it got its shutdown permit. It
// returns the time that the shutdown took.
func (s *space) stopKeeper(node string) time.Duration {
	s.t.Helper()
	var keeper *corev1.Pod
	s.until("the keeper on "+node, func() bool { keeper = s.readyPods("keeper")[node]; return keeper != nil })
	// Open the log now, because the kubelet deletes it with the pod.
	file, err := os.Open(strings.Replace(s.logPath(keeper, "keeper"), "0.log", fmt.Sprint(restarts(keeper, "keeper"), ".log"), 1))
	require.NoError(s.t, err)
	defer file.Close()
	began := time.Now()
	s.system("delete", "pod", keeper.Name)
	log, err := io.ReadAll(file)
	require.NoError(s.t, err)
	require.NotContains(s.t, string(log), "shutdown wait timed out")
	return time.Since(began)
}

// pluginRestarted reports whether a node's plugin is ready, and was started after the given time.
func (s *space) pluginRestarted(node string, since time.Time) bool {
	plugin := s.readyPods("node")[node]
	return plugin != nil && slices.ContainsFunc(plugin.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool {
		return c.State.Running != nil && c.State.Running.StartedAt.After(since)
	})
}

// postgresLoad runs pgbench and insertRows against a pod, and reconnects when the pod is replaced.
type postgresLoad struct {
	pod          string
	acknowledged atomic.Int64
	// stop ends the clients, and returns the numbers of all acknowledged rows.
	stop func() []string
}

func (s *space) startPostgresLoad(pod string) *postgresLoad {
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	var numbers []string
	load := &postgresLoad{pod: pod, stop: func() []string { cancel(); clients.Wait(); return numbers }}
	clients.Go(func() {
		s.withEachPod(ctx, pod, func(ctx context.Context, p *corev1.Pod) {
			_ = postgresClient(ctx, p, "pgbench", "-n", "-c4", "-T3600").Run() // fails when the pod stops
		})
	})
	clients.Go(func() {
		s.withEachPod(ctx, pod, func(ctx context.Context, p *corev1.Pod) {
			inserter := insertRows(ctx, p)
			out, err := inserter.StdoutPipe()
			if err != nil || inserter.Start() != nil {
				return // waitForLoad times out if this persists
			}
			for lines := bufio.NewScanner(out); lines.Scan(); load.acknowledged.Add(1) {
				numbers = append(numbers, lines.Text())
			}
			_ = inserter.Wait() // fails when the pod stops
		})
	})
	return load
}

// withEachPod calls client repeatedly with the current pod of that name, until ctx is done. It
// cancels a call when the pod is gone, because the connection to a deleted pod may hang.
func (s *space) withEachPod(ctx context.Context, name string, client func(context.Context, *corev1.Pod)) {
	const poll = 500 * time.Millisecond
	for ; ctx.Err() == nil; time.Sleep(poll) {
		p := s.pod(name)
		if p == nil || p.Status.PodIP == "" || p.DeletionTimestamp != nil {
			continue
		}
		call, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { defer cancel(); client(call, p) })
		for ; call.Err() == nil; time.Sleep(poll) {
			if now := s.pod(name); now != nil && now.UID != p.UID {
				break
			}
		}
		cancel()
		running.Wait()
	}
}

// waitForLoad waits until insertRows, pgbench and any flood have all made progress, and returns the
// pod. No container of the pod may have restarted.
func (s *space) waitForLoad(load *postgresLoad) *corev1.Pod {
	s.t.Helper()
	p := s.ready(load.pod)
	flooded := func() int { return strings.Count(s.logOnNode(p, "flood"), "written") }
	transactions := func() (n int) {
		out, _ := postgresClient(s.t.Context(), p, "psql", "-Atc", "select count(*) from pgbench_history").Output()
		_, _ = fmt.Sscan(string(out), &n) // stays 0 if the server is unavailable
		return n
	}
	rows, rounds := load.acknowledged.Load(), flooded()
	s.until("acknowledged commits", func() bool { return load.acknowledged.Load() >= rows+10 })
	first := 0
	s.until("pgbench", func() bool {
		if first == 0 {
			first = transactions()
		}
		return first > 0 && transactions() > first
	})
	if slices.ContainsFunc(p.Spec.Containers, func(c corev1.Container) bool { return c.Name == "flood" }) {
		s.until("the flood", func() bool { return flooded() > rounds })
	}
	p = s.ready(load.pod)
	for _, c := range p.Spec.Containers {
		require.Zero(s.t, restarts(p, c.Name), "restarts of container %s", c.Name)
	}
	return p
}
