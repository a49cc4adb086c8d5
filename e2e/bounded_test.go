package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/internal/longtest"
)

// `make bounded` raises these flags.
var (
	sparseChunks  = flag.Int("sparse-mib", 2000, "size of the file with 4 KiB in each MiB that TestFreeing frees")
	denseChunks   = flag.Int("dense-mib", 64, "size of the file without holes that TestFreeing frees")
	removedFiles  = flag.Int("removed-files", 2000, "number of files that TestFreeing removes")
	slowestCommit = flag.Duration("slowest-commit", time.Minute, "longest commit that TestFreeing accepts beside the freeing")
)

// limitedBinary returns a binary that runs in a cgroup with a memory limit, and that cgroup.
func limitedBinary(t *testing.T, limit int) (string, *testCgroup) {
	g := newCgroup(t, "memory")
	require.True(t, g.limit(limit))
	return wrapped(t, "[ $2 = --help ] || echo $$ >"+g.dir+"/cgroup.procs", ""), g
}

// TestFreeing frees large files and many files in a sidecar with the default memory limit, while another
// writer commits. The sidecar is killed halfway through each operation.
func TestFreeing(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	sparse := []string{"chunks", strconv.Itoa(*sparseChunks), "4096"}
	for _, c := range []struct {
		name   string
		create []string // a worker and its arguments after the path
		free   string
	}{
		{"delete", sparse, "rm $0"},
		{"truncate", sparse, "truncate -s 0 $0"},
		{"punch", sparse, "fallocate -p -o 0 -l $(stat -c %s $0) $0"},
		{"dense", []string{"chunks", strconv.Itoa(*denseChunks), "1048576"}, "rm $0"},
		{"files", []string{"files", strconv.Itoa(*removedFiles)}, "rm -r $0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			binary, g := limitedBinary(t, 256<<20)
			i := start(t, filepath.Join(tempDir(t), "dev"), statefulSet(1, "8Ti"))
			i.upgrade("--binary", binary).run(time.Minute)
			path := filepath.Join(i.mount("db-0"), "victim")
			i.worker("", c.create[0], append([]string{path}, c.create[1:]...)...).run(2 * time.Hour)
			i.freeBesideCommits(i.program("", nil, "sh", "-c", c.free, path))
			require.Zero(t, g.kills(), "OOM kills")
		})
	}
}

// freeBesideCommits runs a command that empties the volume, and checks the commits of another writer.
func (i *instance) freeBesideCommits(free *child) {
	t, report := i.t, filepath.Join(tempDir(i.t), "commits")
	writer := i.worker("", "commits", filepath.Join(i.mount("db-0"), "bystander"), report).dialog()
	writer.expect("committing")
	full, peak := i.pod("db-0").Volumes[0].Used, i.residentMiB("db-0")
	awaitUsed := func(most uint64) {
		for end := time.Now().Add(2 * time.Hour); i.pod("db-0").Volumes[0].Used > most; time.Sleep(100 * time.Millisecond) {
			require.True(t, time.Now().Before(end), "the space was not freed")
			peak = max(peak, i.residentMiB("db-0"))
		}
	}
	began := time.Now()
	free.start()
	awaitUsed(full / 2)
	old, killed := i.served("db-0", 0), time.Now()
	require.NoError(t, syscall.Kill(old, syscall.SIGKILL))
	cpu := cpuTimeOf(t, i.served("db-0", old))
	left := i.pod("db-0").Volumes[0].Used
	awaitUsed(64 << 10)
	free.ok(2 * time.Hour)
	took := time.Since(began)
	writer.send("stop")
	writer.ok(time.Minute)

	slowest, restart := slowestCommits(t, report, killed)
	t.Logf("freed %d MiB in %v, %d MiB of them after the restart; sidecar up to %d MiB resident; slowest commit %v, "+
		"and %v across the restart, which took %v of CPU time",
		full>>20, took.Round(time.Millisecond), left>>20, peak, slowest, restart, cpu)
	assert.Less(t, slowest, *slowestCommit)
}

// cpuTimeOf returns the CPU time of a process, with all of its threads.
func cpuTimeOf(t *testing.T, pid int) time.Duration {
	var now unix.Timespec
	require.NoError(t, unix.ClockGettime(int32(^pid<<3|2), &now)) // as clock_getcpuclockid(3) encodes it
	return time.Duration(now.Nano())
}

// slowestCommits returns the longest commit in a report of keepCommitting, apart from the one that waited
// for the restart after a kill, and the duration of that one.
func slowestCommits(t *testing.T, report string, killed time.Time) (slowest, restart time.Duration) {
	text, err := os.ReadFile(report)
	require.NoError(t, err)
	for _, line := range lines(string(text)) {
		var began int64
		var took time.Duration
		_, err := fmt.Sscan(line, &began, &took)
		require.NoError(t, err)
		// The signal takes a moment, during which a commit can still succeed.
		if restart == 0 && time.Unix(0, began).Add(took).After(killed.Add(20*time.Millisecond)) {
			restart = took
		} else {
			if took > 100*time.Millisecond {
				t.Logf("a commit that began %v after the kill took %v", time.Unix(0, began).Sub(killed).Round(time.Millisecond), took)
			}
			slowest = max(slowest, took)
		}
	}
	return slowest, restart
}
