//go:build catchup

package e2e

import (
	crand "crypto/rand"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// With the default sizes, TestCatchUpRecovery needs 55 GiB of disk space.
var (
	awayFor      = flag.Duration("away-for", time.Minute, "how long a follower is paused during writes of 20 MiB/s")
	contentMiB   = flag.Int("content", 10<<10, "MiB of data in the volume that is rebuilt, including its small files")
	contentFiles = flag.Int("content-files", 300_000, "number of 4 KiB files in the volume that is rebuilt")
	awayFiles    = flag.Int("away-files", 1_000_000, "number of 4 KiB files in that volume when a follower is paused")
)

const smallFileBytes = 4 << 10

// TestCatchUpRecovery measures rebuilds and the return of a follower. The cases share one volume,
// because writing and deleting it takes longer than measuring. A missed target does not stop the
// later cases.
func TestCatchUpRecovery(t *testing.T) {
	var baseline time.Duration
	t.Run("absence-small", func(t *testing.T) {
		i := startUnlimited(t)
		i.populate(*contentMiB/10, 1000, smallFileBytes)
		i.growToThree()
		baseline = i.measureAbsence(fmt.Sprintf("%d MiB and 1000 files", *contentMiB/10))
	})
	shared, populate := startUnlimited(t), new(sync.Once)
	large := func(t *testing.T) *instance {
		i := shared.within(t)
		populate.Do(func() { i.populate(*contentMiB, *contentFiles, smallFileBytes) })
		return i
	}
	t.Run("rebuild", func(t *testing.T) { large(t).measureRebuilds() })
	t.Run("absence-large", func(t *testing.T) {
		i := large(t)
		i.growToThree()
		i.writeFiles(*contentFiles, *awayFiles, smallFileBytes)
		i.timeUntilInSync()
		took := i.measureAbsence(fmt.Sprintf("%d MiB and %d files",
			*contentMiB+(*awayFiles-*contentFiles)*smallFileBytes>>20, *awayFiles))
		if baseline > 0 {
			ratio := float64(max(took, baseline)) / float64(min(took, baseline))
			t.Logf("FIGURE the times to catch up differ by %.0f %%", 100*(ratio-1))
			assert.LessOrEqual(t, ratio, 1.3)
		}
	})
	if len(shared.followerNodes()) > 0 {
		shared.verify()
	}
}

// startUnlimited starts a volume with one replica, whose rebuilds have no effective rate limit.
// The replicas are deleted even if the test fails, to leave their disk space to the next test.
func startUnlimited(t *testing.T) *instance {
	needRoot(t)
	dir := filepath.Join(tempDir(t), "dev")
	t.Cleanup(func() { removeEach(t, filepath.Join(dir, "nodes")) })
	return start(t, dir, statefulSet(1, "40Gi"), "--sidecar-arg=--rebuild-rate=100Gi")
}

// removeEach removes the entries of a directory concurrently. On a disk that is mounted with
// discard, deleting an arena waits for one request for each small file in it.
func removeEach(t *testing.T, dir string) {
	entries, _ := os.ReadDir(dir) // it may not exist
	var all sync.WaitGroup
	for _, e := range entries {
		all.Go(func() { assert.NoError(t, os.RemoveAll(filepath.Join(dir, e.Name()))) })
	}
	all.Wait()
}

// populate writes totalMiB of data: the small files, and one large file for the remainder.
func (i *instance) populate(totalMiB, files, fileBytes int) {
	count := max(totalMiB-files*fileBytes>>20, 0)
	i.program("", nil, "dd", "if=/dev/zero", "of="+i.mount("db-0")+"/content", "bs=1M",
		fmt.Sprint("count=", count)).run(time.Hour)
	i.writeFiles(0, files, fileBytes)
}

// writeFiles writes the small files with numbers in [from, to), and syncs the volume.
func (i *instance) writeFiles(from, to, fileBytes int) {
	const perDirectory = 1000
	root, data, began := i.mount("db-0"), make([]byte, fileBytes), time.Now()
	_, _ = crand.Read(data)
	var writers errgroup.Group
	writers.SetLimit(4)
	for first := from; first < to; first += perDirectory {
		writers.Go(func() error {
			dir := filepath.Join(root, fmt.Sprint("d", first))
			err := os.Mkdir(dir, 0o755)
			for n := first; n < min(first+perDirectory, to) && err == nil; n++ {
				err = os.WriteFile(filepath.Join(dir, fmt.Sprint(n)), data, 0o644)
			}
			return err
		})
	}
	require.NoError(i.t, writers.Wait())
	i.program("", nil, "sync", root).run(time.Hour)
	i.t.Logf("wrote %d files in %v", to-from, time.Since(began).Round(time.Second))
}

// measureAbsence pauses a follower during writes, and returns how long it then needs to catch up.
func (i *instance) measureAbsence(volume string) time.Duration {
	t, pid, transfers := i.t, i.followerPID(), i.stateTransfers()
	writer := i.startWriter(workload{block: 64 << 10, syncEvery: 16, rate: 20 << 20, pick: rand.Int64N})
	defer writer.stop()
	time.Sleep(3 * time.Second)
	i.timeUntilInSync()
	before := processIO(t, pid, "rchar")
	writer.reset()
	thaw := freezeProcess(t, pid)
	time.Sleep(*awayFor)
	thaw()
	missed := writer.result().bytes
	time.Sleep(time.Second) // until it knows that it is behind
	took := time.Second + i.timeUntilInSync()
	read := processIO(t, pid, "rchar") - before
	t.Logf("FIGURE %s, a follower away for %v: in sync after %v; read and received %d MiB, %.2f times the %d MiB missed",
		volume, *awayFor, took, read>>20, float64(read)/float64(missed), missed>>20)
	assert.Equal(t, transfers, i.stateTransfers(), "state transfers")
	assert.LessOrEqual(t, float64(read), 1.5*float64(missed))
	return took
}

// measureRebuilds compares rebuilds of an idle volume with rebuilds beside an unthrottled writer.
// It starts with one replica and ends with three.
func (i *instance) measureRebuilds() {
	writer, alone := i.startMeasuredWriter()
	writer.stop()
	i.t.Logf("FIGURE the writer with one replica: %v", alone)
	idleGrowth := i.measureIdle("from 1 to 3 replicas", 2, i.requestThree)
	idleLoss := i.measureIdle("a lost node", 1, i.loseFollower)
	i.removeFailedDisks()

	writer, free := i.startMeasuredWriter()
	i.t.Logf("FIGURE the writer with three replicas: %v", free)
	i.measureBusy("a lost node", 1, i.loseFollower, writer, idleLoss, free)
	i.shrinkToOne()
	writer, _ = i.startMeasuredWriter()
	i.measureBusy("from 1 to 3 replicas", 2, i.requestThree, writer, idleGrowth, free)
}

// startMeasuredWriter starts an unthrottled writer, and returns it with its undisturbed rate.
func (i *instance) startMeasuredWriter() (*loadWriter, loadResult) {
	writer := i.startWriter(flatOut["sequential"])
	time.Sleep(3 * time.Second)
	writer.reset()
	time.Sleep(min(*awayFor/6, 10*time.Second))
	return writer, writer.result()
}

// measureIdle returns the duration of the rebuild of newReplicas replicas that cause starts.
func (i *instance) measureIdle(name string, newReplicas int, cause func()) time.Duration {
	before := i.stateTransfers()
	cause()
	took := i.timeUntilInSync()
	transfers := i.stateTransfers() - before
	i.t.Logf("FIGURE %s, idle: %v, %d state transfers", name, took, transfers)
	assert.Equal(i.t, newReplicas, transfers, "state transfers")
	return took
}

// measureBusy is like measureIdle while a writer runs. It stops the writer at the end, or when the
// rebuild has taken twice as long as the target allows.
func (i *instance) measureBusy(name string, newReplicas int, cause func(), writer *loadWriter,
	idle time.Duration, free loadResult,
) {
	before := i.stateTransfers()
	cause()
	writer.reset()
	began, outcome := time.Now(), "finished"
	for ; !i.hasThreeInSync(); time.Sleep(200 * time.Millisecond) {
		if time.Since(began) > 6*idle {
			outcome = "NOT finished"
			break
		}
	}
	took, during, transfers := time.Since(began), writer.result(), i.stateTransfers()-before
	writer.stop()
	share := float64(during.bytes) / during.elapsed.Seconds() / (float64(free.bytes) / free.elapsed.Seconds())
	i.t.Logf("FIGURE %s, busy: %s after %v, %.1f times idle, %d state transfers; "+
		"the writer had %.2f of its rate with three replicas: %v",
		name, outcome, took.Round(100*time.Millisecond), float64(took)/float64(idle), transfers, share, during)
	assert.Equal(i.t, newReplicas, transfers, "state transfers")
	assert.LessOrEqual(i.t, took, 3*idle)
	assert.GreaterOrEqual(i.t, share, 0.5, "the writer's share of its rate")
	i.timeUntilInSync()
}

func (i *instance) requestThree() { i.dev("replicas", "data-db-0", "3").run(time.Minute) }

func (i *instance) growToThree() {
	if len(i.followerNodes()) == 0 {
		i.requestThree()
	}
	i.timeUntilInSync()
}

// followerNodes returns the nodes of the replicas other than the owner's.
func (i *instance) followerNodes() (nodes []string) {
	pod := i.pod("db-0")
	for _, r := range pod.Volumes[0].Replicas {
		if r.Node != pod.Node {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// loseFollower fails a follower's node, and returns when its replacement has been requested. Its
// files stay until removeFailedDisks: deleting them stalls the disk that the other replicas share.
func (i *instance) loseFollower() {
	node := i.followerNodes()[0]
	i.dev("fail-node", node, "--keep-disk").run(time.Minute)
	require.Eventually(i.t, func() bool { return !i.hasThreeInSync() }, time.Minute, 10*time.Millisecond)
}

// shrinkToOne removes the followers and deletes their disks.
func (i *instance) shrinkToOne() {
	nodes := i.followerNodes()
	i.dev("replicas", "data-db-0", "1").run(time.Minute)
	i.voters("db-0", 1)
	for _, node := range nodes {
		i.dev("fail-node", node, "--keep-disk").run(time.Minute)
	}
	i.removeFailedDisks()
}

func (i *instance) removeFailedDisks() {
	removeEach(i.t, filepath.Join(i.dir, "failed"))
	i.program("", nil, "sync", "-f", i.dir).run(time.Hour)
}
