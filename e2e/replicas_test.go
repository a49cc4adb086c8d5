package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// replicated is like statefulSet, but each volume has three replicas. The argument is the number of
// pods.
func replicated(replicas int) string {
	return strings.Replace(statefulSet(replicas, "1Gi"), "class: default", "class: replicated", 1)
}

// startThreeReplicas starts one pod whose volume has three replicas.
func startThreeReplicas(t *testing.T) *instance {
	t.Helper()
	needRoot(t)
	return start(t, filepath.Join(tempDir(t), "dev"), replicated(1))
}

// inSync waits until the pod's volume has exactly three replicas, all in sync.
func (i *instance) inSync(pod string) {
	i.t.Helper()
	var replicas []string
	for deadline := time.Now().Add(2 * startLimit); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		replicas = nil
		good := 0
		for _, r := range i.pod(pod).Volumes[0].Replicas {
			replicas = append(replicas, fmt.Sprint(r))
			if r.State == "InSync" {
				good++
			}
		}
		if good == 3 && len(replicas) == 3 {
			return
		}
	}
	require.FailNow(i.t, "the volume does not have three in-sync replicas", "%v\n%s", replicas, i.out)
}

// dev prepares a subcommand of `remora dev` for the instance.
func (i *instance) dev(args ...string) *child {
	return i.program("", nil, programs.Remora, append(append([]string{"dev"}, args...), "--dir", i.dir)...)
}

// ledger is a worker process that appends numbered lines to a file. It calls fsync after each line
// and then prints the line.
type ledger struct {
	*child
	i    *instance
	file string
}

func (i *instance) ledger(pod string) *ledger {
	i.t.Helper()
	file := filepath.Join(i.mount(pod), "ledger")
	return &ledger{i.worker("", "ledger", file).start(), i, file}
}

// waitForAcks waits until the ledger has synced n more lines.
func (l *ledger) waitForAcks(n int) {
	l.t.Helper()
	want := strings.Count(l.out.String(), "\n") + n
	require.Eventually(l.t, func() bool { return strings.Count(l.out.String(), "\n") >= want }, startLimit, 5*time.Millisecond, "%s", l.i.out)
}

// check stops the ledger and verifies that its file holds consecutive lines, including every
// acknowledged line.
func (l *ledger) check() {
	l.t.Helper()
	l.kill()
	acked := lines(l.out.String())
	b := []byte(l.i.program("", nil, "cat", l.file).run(time.Minute))
	have := lines(string(b))
	for n, line := range have {
		require.Equal(l.t, fmt.Sprint("line ", n), line, "of %d lines", len(have))
	}
	require.NotEmpty(l.t, acked)
	var last int
	_, err := fmt.Sscanf(acked[len(acked)-1], "line %d", &last)
	require.NoError(l.t, err, acked[len(acked)-1])
	require.Greater(l.t, len(have), last, "line %d was acknowledged", last)
	l.t.Logf("%d lines were acknowledged, %d are in the file", last+1, len(have))
}

// TestNodesFail checks that acknowledged writes survive the loss of any one node, and that the
// volume soon has three replicas again.
func TestNodesFail(t *testing.T) {
	t.Parallel()
	i := startThreeReplicas(t)
	l := i.ledger("db-0")
	l.waitForAcks(50)
	node := i.pod("db-0").Node
	require.Contains(t, i.dev("fail-node", node).run(2*time.Minute), "pod db-0 is mounted again")
	require.NotEqual(t, node, i.pod("db-0").Node)
	require.NoDirExists(t, filepath.Join(i.dir, "nodes", node))
	l.check()

	l = i.ledger("db-0")
	l.waitForAcks(50)
	i.inSync("db-0")
	// Only a keeper runs on this node, so the application keeps running.
	i.dev("fail-node", "node-1").run(2 * time.Minute)
	l.waitForAcks(50)
	i.inSync("db-0")
	l.waitForAcks(50)

	// Kill all processes at once.
	require.True(t, i.end(syscall.SIGKILL))
	_ = l.wait(time.Minute)
	i.startAgain()
	l.check()
	i.inSync("db-0")

	// Scale to zero and back.
	i.stop()
	require.NoError(t, os.WriteFile(i.dir+".yaml", []byte(replicated(0)), 0o644))
	i.startAgain()
	// The keepers start one at a time.
	require.Eventually(t, func() bool { return len(i.status().Pods) == 3 }, startLimit, 20*time.Millisecond,
		"keepers: %s", i.out)
	i.stop()
	require.NoError(t, os.WriteFile(i.dir+".yaml", []byte(replicated(1)), 0o644))
	i.startAgain()
	l.check()
	i.inSync("db-0")
}

// TestTwoOfThreeDisksLost checks that a volume that has lost two of three disks reports
// MajorityLost and waits until an operator runs accept-loss.
func TestTwoOfThreeDisksLost(t *testing.T) {
	t.Parallel()
	i := startThreeReplicas(t)
	l := i.ledger("db-0")
	l.waitForAcks(20)
	i.dev("fail-node", "node-1", "--replace-after", "1h").run(time.Minute)
	l.waitForAcks(20)
	second := i.dev("fail-node", "node-2", "--replace-after", "1h").start()
	require.Error(t, second.wait(time.Minute))
	require.Contains(t, second.out.String(), "has lost the majority of its disks")
	require.Eventually(t, func() bool { return i.pod("db-0").Volumes[0].State == "MajorityLost" }, startLimit, 20*time.Millisecond)

	early := i.dev("accept-loss", "data-db-0").start()
	require.Error(t, early.wait(time.Minute))
	require.Contains(t, early.out.String(), "requires --accept-data-loss")
	i.dev("accept-loss", "data-db-0", "--accept-data-loss").run(time.Minute)
	i.served("db-0", 0)
	l.check()
	again := i.dev("accept-loss", "data-db-0", "--accept-data-loss").start()
	require.Error(t, again.wait(time.Minute))
	require.Contains(t, again.out.String(), "no loss to accept")
}

func TestNodeFailureThatKeepsTheOnlyReplicaIsRefused(t *testing.T) {
	t.Parallel()
	i := startOne(t)
	refused := i.dev("fail-node", i.pod("db-0").Node, "--keep-disk").start()
	require.Error(t, refused.wait(time.Minute))
	require.Contains(t, refused.out.String(), "has its only replica on")
}

func TestQuorumReturnsWithAKeptDisk(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startThreeReplicas(t)
	i.inSync("db-0")
	home := i.pod("db-0").Node
	i.dev("fail-node", "node-1", "--keep-disk", "--replace-after", "1h").run(time.Minute)
	second := i.dev("fail-node", home, "--keep-disk", "--replace-after", "1h").start()
	require.Error(t, second.wait(2*time.Minute))
	require.Contains(t, second.out.String(), "pod db-0")
	i.dev("return-node", "node-1").run(time.Minute)
	i.dev("return-node", home).run(time.Minute)
	i.inSync("db-0")
}

// TestFailedNodeReturns checks that a node that returns in time keeps its replica, and that a node
// that returns after its replica was replaced has no effect on the volume.
func TestFailedNodeReturns(t *testing.T) {
	t.Parallel()
	i := startThreeReplicas(t)
	l := i.ledger("db-0")
	l.waitForAcks(20)
	i.inSync("db-0")
	i.dev("fail-node", "node-1", "--keep-disk", "--replace-after", "1h").run(time.Minute)
	l.waitForAcks(20)
	i.dev("return-node", "node-1").run(time.Minute)
	i.inSync("db-0")
	require.Contains(t, i.nodesOf("db-0"), "node-1")

	i.dev("fail-node", "node-2", "--keep-disk").run(time.Minute)
	l.waitForAcks(20)
	i.inSync("db-0")
	require.NotContains(t, i.nodesOf("db-0"), "node-2")
	i.dev("return-node", "node-2").run(time.Minute)
	l.waitForAcks(20)
	i.inSync("db-0")
	require.NotContains(t, i.nodesOf("db-0"), "node-2")
	l.check()
}

func (i *instance) nodesOf(pod string) (nodes []string) {
	for _, r := range i.pod(pod).Volumes[0].Replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

// TestShutdownWithoutQuorum checks that a sidecar exits promptly on SIGTERM while requests wait for
// a quorum, and that the next sidecar completes those requests.
func TestShutdownWithoutQuorum(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := startThreeReplicas(t)
	i.inSync("db-0")
	l := i.ledger("db-0")
	l.waitForAcks(50)
	for _, p := range i.status().Pods {
		if len(p.Volumes) == 0 {
			i.signal(p, syscall.SIGSTOP)
			t.Cleanup(func() { i.signal(p, syscall.SIGCONT) })
		}
	}
	require.Eventually(t, func() bool {
		out := i.program("", nil, programs.Remora, "status", "--dir", i.dir).run(time.Minute)
		return strings.Contains(out, "no leader: writes are blocked")
	}, startLimit, 50*time.Millisecond)
	pid := i.served("db-0", 0)
	require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
	require.Eventually(t, func() bool { return syscall.Kill(pid, 0) != nil }, startLimit, 10*time.Millisecond)
	i.waitForPodLog("db-0", "leaving them to the next sidecar")
	for _, p := range i.status().Pods {
		if len(p.Volumes) == 0 && p.PID != nil {
			i.signal(p, syscall.SIGCONT)
		}
	}
	l.waitForAcks(50) // the ledger must not have seen an error
	l.check()
	i.inSync("db-0")
}

// TestIdleMemoryUse checks that an idle sidecar with three volumes of three replicas each, and
// their keepers, use at most 64 MiB per process.
func TestIdleMemoryUse(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	more := strings.NewReplacer("remora.dev/volumes: data", "remora.dev/volumes: data, logs, tmp\n        logs.remora.dev/size: 1Gi\n        tmp.remora.dev/size: 1Gi",
		"mountPath: /data}", "mountPath: /data}, {name: logs, mountPath: /logs}, {name: tmp, mountPath: /scratch}")
	i := start(t, filepath.Join(tempDir(t), "dev"), more.Replace(replicated(1)))
	require.Len(t, i.pod("db-0").Volumes, 3)
	i.inSync("db-0")
	for _, p := range i.status().Pods {
		require.NotNil(t, p.PID, p.Name)
		require.Eventually(t, func() bool { return i.residentOf(*p.PID) <= 64 }, startLimit, 200*time.Millisecond,
			"%s uses more than 64 MiB", p.Name)
		t.Logf("%s: %d MiB", p.Name, i.residentOf(*p.PID))
	}
}
