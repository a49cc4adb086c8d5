package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

var (
	shipFor    = flag.Duration("ship-for", 8*time.Second, "how long pgbench runs in TestAllNodesLost")
	shipPoints = flag.Int("ship-moments", 1, "number of evenly spaced points in time that TestAllNodesLost restores")
	shipLoss   = flag.Duration("ship-loss", time.Minute,
		"maximum data loss that TestAllNodesLost tolerates; use 10s on an idle machine")
)

// waitForShippedLog waits until the volume's log is in the bucket, without a gap, up to time t.
func (i *instance) waitForShippedLog(t time.Time) {
	require.Eventually(i.t, func() bool {
		var all struct {
			Pods []struct {
				Volumes, Owned []struct {
					Log struct {
						Until time.Time
						Gap   string
					}
				}
			}
		}
		require.NoError(i.t, json.Unmarshal(i.statusJSON(), &all))
		for _, p := range all.Pods {
			for _, v := range append(p.Volumes, p.Owned...) {
				if !v.Log.Until.IsZero() {
					return v.Log.Gap == "" && v.Log.Until.After(t)
				}
			}
		}
		return false
	}, 3*time.Minute, 250*time.Millisecond, "%s", i.out)
}

// startRestored restores the volume into a new dev directory, using only the bucket and the volume
// key, and starts an instance there.
func (i *instance) startRestored(bucket, class string, flags ...string) *instance {
	dir, key := filepath.Join(tempDir(i.t), "other"), filepath.Join(i.dir, "keys", "default", "data-db-0.key")
	args := []string{"restore", "data-db-0", "--to", "data-db-0", "--dir", dir, "--key", key, bucket}
	require.Contains(i.t, i.commandOutput(append(args, flags...)...), "with its log up to")
	return start(i.t, dir, withClass(class), bucket)
}

// verifyRestoredDatabase starts PostgreSQL on a restored volume and checks its consistency. It
// returns the start time of the last transaction in the table "ticks".
func (i *instance) verifyRestoredDatabase() time.Time {
	i.inVolume("rm pg/postmaster.pid")
	pg := newPostgres(i)
	pg.start()
	require.Equal(i.t, "t", pg.query("SELECT count(*) = max(n) FROM ticks"))
	require.Equal(i.t, "t", pg.query("SELECT sum(abalance) = (SELECT sum(delta) FROM pgbench_history) "+
		"FROM pgbench_accounts"))
	micros, err := strconv.ParseInt(pg.query("SELECT (extract(epoch FROM max(at)) * 1e6)::bigint FROM ticks"), 10, 64)
	require.NoError(i.t, err)
	pg.amcheck()
	pg.stop()
	i.stop()
	return time.UnixMicro(micros)
}

// TestAllNodesLost kills the processes of all three replicas at once under pgbench. A restore from
// the bucket must contain all commits except those of the last few seconds. A point-in-time restore
// must contain exactly the commits before that time.
func TestAllNodesLost(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket := memoryBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{replicas: 3, ship: 5s}"), bucket)
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--data-checksums", "--auth=trust", "--username=postgres", "--no-sync").
		run(5 * time.Minute)
	pg.start()
	pg.program("pgbench", "-i", "-q").run(5 * time.Minute)
	pg.query("CREATE EXTENSION amcheck; CREATE TABLE ticks (n serial, at timestamptz DEFAULT now())")
	bench := pg.program("pgbench", "-n", "-c", "2", "-R", "200", "-T", "36000").start()
	i.waitForShippedLog(time.Now())
	var ticks [][2]time.Time // the times before and after each insert
	pace := time.Tick(time.Second)
	for end := time.Now().Add(*shipFor); time.Now().Before(end) || len(ticks) <= *shipPoints; <-pace {
		before := time.Now()
		pg.query("INSERT INTO ticks DEFAULT VALUES")
		ticks = append(ticks, [2]time.Time{before, time.Now()})
	}
	var points [][2]time.Time
	for n := range *shipPoints {
		points = append(points, ticks[n*len(ticks) / *shipPoints])
	}
	i.waitForShippedLog(points[len(points)-1][1])
	list := i.commandOutput("snapshot", "list", "data-db-0")
	windows := regexp.MustCompile(`(?m)^  (\S+) to `).FindAllStringSubmatch(list, -1)
	since, err := time.Parse(time.RFC3339, windows[len(windows)-1][1])
	require.NoError(t, err)
	require.Less(t, since, ticks[0][0], "the shipped log must have no gap: %s", list)
	t.Log(list)
	pods, killed := i.status().Pods, time.Now()
	for _, p := range pods {
		i.signal(p, syscall.SIGKILL)
	}
	require.True(t, i.end(syscall.SIGKILL))
	bench.kill()
	pg.server.kill()

	lost := killed.Sub(i.startRestored(bucket, "{}").verifyRestoredDatabase())
	t.Logf("the last restored transaction began %v before the kill", lost)
	require.Less(t, lost, *shipLoss)
	for n, tick := range points {
		began := time.Now()
		there := i.startRestored(bucket, "{}", "--at", tick[1].Format(time.RFC3339Nano), fmt.Sprint("--lazy=", n%2 == 0))
		t.Logf("restoring to second %.0f took %v", tick[0].Sub(ticks[0][0]).Seconds(), time.Since(began))
		require.WithinRange(t, there.verifyRestoredDatabase(), tick[0], tick[1])
	}
}

// TestShippedLog checks how status, verify, list and restore present the shipped log, on a volume
// with evicted data and across a kill and a shutdown. It also scales the restored volume to three
// replicas.
func TestShippedLog(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket := memoryBucket(t)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{ship: 1s, evictAbove: 16Mi}"), bucket)
	i.waitForShippedLog(time.Time{})
	sum, before := i.inVolume("head -c 20M /dev/urandom | tee file | cksum; sync file"), time.Now()
	i.waitForArenaSize(17)
	require.Regexp(t, `(?s)the log after it, \S+ to \S+: ok\n.*of cold data: ok\n<nil>`,
		i.commandOutput("bucket", "verify", "data-db-0"))
	i.inVolume("rm file")
	i.waitForShippedLog(before)
	require.Contains(t, i.commandOutput("status"), "data-db-0: the log is shipped up to ")
	i.killSidecar("db-0")
	killed := time.Now()
	i.inVolume("touch .; sync .")
	i.waitForShippedLog(killed)
	require.Regexp(t, `restore --at can restore any point in time in these ranges:(\n  \S+ to \S+){2}`,
		i.commandOutput("snapshot", "list", "data-db-0"))
	require.Contains(t, i.commandOutput("restore", "data-db-0", "--to", "x-0", "--at", "-1h"),
		"the earliest available time is 2")
	require.Contains(t, i.commandOutput("restore", "data-db-0@1", "--to", "x-0", "--at", "-1h"), "use only one of them")
	require.Contains(t, i.commandOutput("restore", "data-db-0", "--to", "x-0", "--at", ""), "want a time such as")
	written := time.Now()
	i.inVolume("echo last >words")
	i.waitForShippedLog(written)
	i.stop()

	there := i.startRestored(bucket, "{}", "--at", before.Format(time.RFC3339Nano))
	there.dev("replicas", "data-db-0", "3").run(2 * time.Minute)
	there.inSync("db-0")
	require.Equal(t, sum, there.inVolume("cksum <file"))
	there.stop()
	out, err := there.supervised.Command(2*time.Minute, "check", there.dir)
	require.NoError(t, err, "%s", out)
	there = i.startRestored(bucket, "{}")
	require.Equal(t, "last\n", there.inVolume("cat *"))
	there.stop()
}

// TestAdviceForALostSegment follows the advice of bucket verify, without restarting the pod. The
// newest state must then be restorable again.
func TestAdviceForALostSegment(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needRoot(t)
	b := newLocalBucket(t)
	i := startProgram(t, programs.Remora, filepath.Join(tempDir(t), "dev"), smallWithClass("{replicas: 1, ship: 1s}"), b.flag)
	write := func() (sum string) {
		before := time.Now()
		i.waitForShippedLog(time.Time{})
		sum = i.inVolume(fmt.Sprintf(overwriteFile, 1))
		i.waitForShippedLog(before)
		return sum
	}
	write()
	known := b.objects.Keys()
	write()
	segments := slices.DeleteFunc(b.objects.Keys(), func(key string) bool {
		return !strings.Contains(key, "/log/") || slices.Contains(known, key)
	})
	write()
	require.NoError(t, b.objects.Delete(t.Context(), segments[0]))
	advice, err := i.supervised.Command(time.Minute, "bucket", "verify", "data-db-0", "--dir", i.dir)
	require.Error(t, err)
	require.Contains(t, string(advice), "`remora snapshot create --full data-db-0`")

	i.mustRun("snapshot", "create", "--full", "data-db-0", "--dir", i.dir)
	want := write()
	require.Eventually(t, func() bool { // the new base is taken in the background
		out, _ := i.supervised.Command(time.Minute, "bucket", "verify", "data-db-0", "--dir", i.dir) // the old base stays corrupt
		return strings.Contains(string(out), "the log after it")
	}, startLimit, 250*time.Millisecond)
	i.stop()
	i.requireRestores(b, "", want, "data-db-0")
}
