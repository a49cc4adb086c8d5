//go:build catchup

package e2e

import (
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// These measure how replicas keep up and catch up under load (make bench-catchup). They need a
// quiet machine, and are not part of CI.

var (
	loadFor     = flag.Duration("load-for", time.Minute, "duration of each unthrottled workload")
	faultRounds = flag.Int("fault-rounds", 5, "rounds of TestCatchUpDoesNotStallWrites")
)

func startLarge(t *testing.T, class string) *instance {
	needRoot(t)
	manifest := strings.Replace(statefulSet(1, "40Gi"), "class: default", "class: "+class, 1)
	return start(t, filepath.Join(tempDir(t), "dev"), manifest)
}

// watchRedundancy samples the status for a while, and returns how many samples were not 3/3.
func (i *instance) watchRedundancy(d time.Duration) (degraded, samples int) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		if samples++; !i.hasThreeInSync() {
			if degraded++; degraded%10 == 1 {
				i.t.Logf("sample %d is not 3/3 (%d so far)", samples, degraded)
			}
		}
	}
	return degraded, samples
}

func (i *instance) hasThreeInSync() bool {
	replicas := i.pod("db-0").Volumes[0].Replicas
	for _, r := range replicas {
		if r.State != "InSync" || r.Role != "voter" {
			return false
		}
	}
	return len(replicas) == 3
}

func (i *instance) timeUntilInSync() time.Duration {
	start := time.Now()
	for !i.hasThreeInSync() {
		require.Less(i.t, time.Since(start), 20*time.Minute, "%s", i.statusJSON())
		time.Sleep(200 * time.Millisecond)
	}
	return time.Since(start).Round(100 * time.Millisecond)
}

func (i *instance) stateTransfers() (n int) {
	logs, _ := filepath.Glob(filepath.Join(i.dir, "logs", "*"))
	for _, name := range logs {
		text, _ := os.ReadFile(name) // directories have none
		n += strings.Count(string(text), "state transfer complete")
	}
	return n
}

// followerPID returns the process of a replica that is not the owner's.
func (i *instance) followerPID() int {
	for _, p := range i.status().Pods {
		if p.Name != "db-0" && p.PID != nil {
			return *p.PID
		}
	}
	require.FailNow(i.t, "no keeper runs")
	return 0
}

func (i *instance) verify() {
	i.program("", nil, programs.Remora, "verify", "data-db-0", "--dir", i.dir).run(10 * time.Minute)
}

var flatOut = map[string]workload{
	"sequential": {block: 1 << 20, syncEvery: 32},
	"random":     {block: 4 << 10, syncEvery: 256, pick: rand.Int64N},
}

func TestCatchUpFlatOut(t *testing.T) {
	for name, load := range flatOut {
		t.Run(name+"-healthy", func(t *testing.T) { requireRedundantUnder(t, load, false) })
		t.Run(name+"-slow-disk", func(t *testing.T) { requireRedundantUnder(t, load, true) })
	}
}

// requireRedundantUnder checks that a volume keeps three replicas in sync under a workload. With
// slowDisk, one follower may write only 70 % of what it wrote without a limit.
func requireRedundantUnder(t *testing.T, load workload, slowDisk bool) {
	i := startLarge(t, "replicated")
	i.inSync("db-0")
	pid, writer := i.followerPID(), i.startWriter(load)
	if slowDisk {
		// The first writes to a sparse file are slower than overwrites, and would lower the limit.
		const calibration = 20 * time.Second
		require.Eventually(t, func() bool { return writer.result().bytes > 2*hotBytes }, 10*time.Minute, time.Second)
		writer.reset()
		before := processIO(t, pid, "write_bytes")
		time.Sleep(calibration)
		t.Logf("FIGURE before the limit: %v", writer.result())
		diskRate := float64(processIO(t, pid, "write_bytes")-before) / calibration.Seconds()
		limitWrites(t, pid, i.dir, int64(0.7*diskRate))
		writer.reset()
	}
	degraded, samples := i.watchRedundancy(*loadFor)
	result := writer.result()
	writer.stop()
	t.Logf("FIGURE %v; %d of %d samples not 3/3; %d state transfers", result, degraded, samples, i.stateTransfers())
	i.timeUntilInSync()
	i.verify()
	require.Zero(t, i.stateTransfers())
	require.Zero(t, degraded)
}

// failFollowerNode kills the processes of a node that has a follower, and does not replace it.
func (i *instance) failFollowerNode() {
	i.dev("fail-node", "node-2", "--keep-disk", "--replace-after", "1h").run(time.Minute)
}

// syncLatency returns the p99 of writes with fsync, from 2 s after a fault.
func (i *instance) syncLatency(fault func(*instance)) time.Duration {
	writer := i.startWriter(workload{block: 256 << 10, syncEvery: 1, pick: rand.Int64N})
	time.Sleep(2 * time.Second)
	fault(i)
	time.Sleep(2 * time.Second)
	writer.reset()
	time.Sleep(5 * time.Second)
	result := writer.result()
	writer.stop()
	i.t.Log(result)
	return result.p99
}

// startTwoReplicas returns a volume for whose third replica the leader does no work: that replica
// is down, and has missed more than the leader retains.
func startTwoReplicas(t *testing.T) *instance {
	i := startLarge(t, "replicated")
	i.inSync("db-0")
	i.failFollowerNode()
	writer := i.startWriter(flatOut["sequential"])
	require.Eventually(t, func() bool { return writer.result().bytes > 4500<<20 }, 10*time.Minute, time.Second)
	writer.stop()
	return i
}

func TestCatchUpDoesNotStallWrites(t *testing.T) {
	cases := []struct {
		name  string
		fault func(*instance)
		p99   []time.Duration
	}{
		{name: "two healthy replicas", fault: func(*instance) {}},
		{name: "frozen", fault: func(i *instance) { freezeProcess(i.t, i.followerPID()) }},
		{name: "killed", fault: (*instance).failFollowerNode},
		{name: "at 1%", fault: func(i *instance) { limitWrites(i.t, i.followerPID(), i.dir, 1<<20) }},
	}
	two, baseline := startTwoReplicas(t), &cases[0]
	for range *faultRounds {
		baseline.p99 = append(baseline.p99, two.syncLatency(baseline.fault))
		for n := 1; n < len(cases); n++ {
			require.True(t, t.Run(cases[n].name, func(t *testing.T) {
				i := startLarge(t, "replicated")
				i.inSync("db-0")
				cases[n].p99 = append(cases[n].p99, i.syncLatency(cases[n].fault))
			}))
		}
	}
	median := func(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }
	for _, c := range cases {
		t.Logf("FIGURE %s: median p99 %v of %v", c.name, median(c.p99), c.p99)
		assert.Less(t, median(c.p99), 2*median(baseline.p99), c.name)
	}
}

// freezeProcess stops a process until thaw is called, or the test ends.
func freezeProcess(t *testing.T, pid int) (thaw func()) {
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	thaw = func() { _ = syscall.Kill(pid, syscall.SIGCONT) } // it may have ended
	t.Cleanup(thaw)
	return thaw
}
