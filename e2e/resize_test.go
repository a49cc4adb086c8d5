package e2e

import (
	"bytes"
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestGrowsAndShrinks scales a volume from one replica to three and back while an application
// writes. Scaling must not fail any call or lose any acknowledged line. The test also kills
// sidecars and fails the pod's node.
func TestGrowsAndShrinks(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "1Gi"))
	l := i.ledger("db-0")
	l.waitForAcks(50)
	require.Contains(t, i.dev("replicas", "data-db-0", "3").run(time.Minute), "is changing to 3 replicas (was 1)")
	i.crash("db-0") // while the replicas are being added
	l.waitForAcks(50)
	i.voters("db-0", 3)
	l.waitForAcks(50)
	for _, c := range []struct{ args, what string }{
		{"2", "allowed: 1, 3, 5"}, {"3", "has 3 replicas already"}, {"7", "allowed: 1, 3, 5"}, {"many", "allowed: 1, 3, 5"},
	} {
		bad := i.dev("replicas", "data-db-0", c.args).start()
		require.Error(t, bad.wait(time.Minute))
		require.Contains(t, bad.out.String(), c.what)
	}

	// The new replicas must let the volume survive the loss of its original node.
	i.dev("fail-node", i.pod("db-0").Node).run(2 * time.Minute)
	l.check()
	l = i.ledger("db-0")
	l.waitForAcks(50)
	i.voters("db-0", 3)

	i.dev("replicas", "data-db-0", "1").run(time.Minute)
	i.voters("db-0", 1)
	require.Equal(t, i.pod("db-0").Node, i.nodesOf("db-0")[0])
	l.waitForAcks(50)
	i.crash("db-0")
	l.waitForAcks(50)
	i.stop()
	_ = l.wait(time.Minute)
	i.startAgain()
	l.check()
	require.Len(t, i.nodesOf("db-0"), 1)
	i.dev("replicas", "data-db-0", "3").run(time.Minute)
	i.voters("db-0", 3)
}

var resizes = flag.Int("resizes", 2,
	"number of times that TestGrowsWithoutARestart scales to three replicas and back")

// TestGrowsWithoutARestart scales a volume to three identical replicas and back to one under
// pgbench, and checks that the sidecar is not restarted. `remora check` must not report the files
// of removed replicas as corruption.
func TestGrowsWithoutARestart(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "4Gi"))
	remora := func(args ...string) string { return i.program("", nil, programs.Remora, args...).run(5 * time.Minute) }
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--auth=trust", "--username=postgres").run(5 * time.Minute)
	pg.start()
	pg.program("pgbench", "-i", "-q").run(5 * time.Minute)
	pg.query("CREATE EXTENSION amcheck")
	bench := pg.program("pgbench", "-n", "-c", "4", "-T", "3600", "--log", "--log-prefix=tx").start()
	before := *i.pod("db-0").PID
	resize := func(n int) {
		i.dev("replicas", "data-db-0", strconv.Itoa(n)).run(time.Minute)
		i.voters("db-0", n)
		require.Equal(t, before, *i.pod("db-0").PID, "scaling to %d replicas restarted the sidecar", n)
	}
	for range *resizes {
		resize(3)
		require.Contains(t, remora("verify", "data-db-0", "--dir", i.dir), "3 replicas: the replicas are the same")
		resize(1)
	}
	require.NoError(t, bench.cmd.Process.Signal(syscall.SIGALRM), "SIGALRM makes pgbench finish")
	report := bench.ok(5 * time.Minute)
	require.Contains(t, report, "number of failed transactions: 0 (0.000%)")
	done := number(t, report, "number of transactions actually processed: ")
	require.Equal(t, strconv.Itoa(done), pg.query("SELECT count(*) FROM pgbench_history"))
	t.Logf("scaled to three replicas and back %d times: %d transactions, longest pause %v", *resizes, done, pg.longest())
	pg.amcheck()
	pg.stop()

	// Advance the journals past the last records of the removed replicas.
	resize(3)
	require.Eventually(t, func() bool {
		marks, _ := filepath.Glob(filepath.Join(i.dir, "nodes/*/*/*/replicas/*/retired"))
		return len(marks) == 2**resizes
	}, startLimit, 100*time.Millisecond)
	i.recycleJournal("node-1", filepath.Join(filepath.Dir(pg.data), "more"))
	i.stop()
	require.Contains(t, remora("check", "-v", i.dir), "removed from its replica group")
}

// recycleJournal writes to a file until a node has released all journal segments that it has now. It writes
// small blocks backward, because the data of a stream bypasses the journal.
func (i *instance) recycleJournal(node, file string) {
	t := i.t
	segments, _ := filepath.Glob(filepath.Join(i.dir, "nodes", node, "*/*/journal/*.seg"))
	require.NotEmpty(t, segments)
	f, err := os.Create(file)
	require.NoError(t, err)
	defer f.Close()
	block := bytes.Repeat([]byte{1}, 4096)
	for written := 0; ; written++ { // in units of 4 MiB
		if _, err := os.Stat(segments[len(segments)-1]); errors.Is(err, fs.ErrNotExist) {
			return
		}
		require.Less(t, written, 512, "the removed replicas hold back the journal")
		for at := int64(1023); at >= 0; at-- {
			_, err := f.WriteAt(block, at*4096)
			require.NoError(t, err)
		}
		require.NoError(t, f.Sync())
	}
}

// voters waits until the pod's volume has exactly n replicas, all of them in-sync voters.
func (i *instance) voters(pod string, n int) {
	i.t.Helper()
	require.Eventually(i.t, func() bool {
		all := i.pod(pod).Volumes[0].Replicas
		good := 0
		for _, r := range all {
			if r.Role == "voter" && r.State == "InSync" {
				good++
			}
		}
		return good == n && len(all) == n
	}, 2*startLimit, 20*time.Millisecond, "%s", i.out)
}
