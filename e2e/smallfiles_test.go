//go:build smallfiles

package e2e

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

var (
	smallFileCount  = flag.Int("small-files", 30_000, "number of files in the smaller volume of TestSmallFileCPU")
	smallFileRounds = flag.Int("small-rounds", 1, "number of rounds in TestSmallFileCPU, which reports the median")
)

var smallFileOperations = []string{"snapshot", "snapshot of 1%", "restore", "restore --lazy", "verify", "diff", "gc"}

// TestSmallFileCPU measures the CPU time (user and system) of the bucket commands on volumes with n
// and 10n files of 3,000 bytes. Snapshots include the sidecar's time. The S3 server is not counted.
//
//	go test -tags smallfiles ./e2e -run '^TestSmallFileCPU$' -v -count=1 -timeout 1h
func TestSmallFileCPU(t *testing.T) {
	needRoot(t)
	n := *smallFileCount
	small, large := measureSmallFiles(t, n), measureSmallFiles(t, 10*n)
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintf(w, "CPU seconds\t%d files\t%d files\tratio\n", n, 10*n)
	for _, operation := range smallFileOperations {
		a, b := medianSeconds(small[operation]), medianSeconds(large[operation])
		fmt.Fprintf(w, "%s\t%.2f\t%.2f\t%.1f\n", operation, a, b, b/a)
		if b > 13*a {
			t.Errorf("%s takes %.1f times the CPU time for 10 times the files; at most 13 is allowed", operation, b/a)
		}
	}
}

func medianSeconds(times []time.Duration) float64 {
	return slices.Sorted(slices.Values(times))[len(times)/2].Seconds()
}

func measureSmallFiles(t *testing.T, n int) map[string][]time.Duration {
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{replicas: 1}"), memoryBucket(t))
	defer removeVolumes(t, i.dir)
	defer i.stop()
	sidecar, times := i.served("db-0", 0), map[string][]time.Duration{}
	run := func(operation string, args ...string) {
		before := awaitIdle(t, sidecar)
		cmd := exec.CommandContext(t.Context(), programs.Remora, append(args, "--dir", i.dir)...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%v: %s", args, out)
		used := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		if strings.HasPrefix(operation, "snapshot") {
			used += cpuTimeOf(t, sidecar) - before
		}
		times[operation] = append(times[operation], used)
	}
	began := time.Now()
	writeSmallFiles(t, i.mount("db-0"), n, 1)
	t.Logf("%d files written in %v", n, time.Since(began).Round(time.Second))
	for round := range *smallFileRounds {
		full, next := fmt.Sprint("data-db-0@", 2*round+1), fmt.Sprint("data-db-0@", 2*round+2)
		run("snapshot", "snapshot", "create", "data-db-0", "--full")
		writeSmallFiles(t, i.mount("db-0"), n, 100)
		run("snapshot of 1%", "snapshot", "create", "data-db-0")
		run("diff", "snapshot", "diff", full, next)
		run("verify", "bucket", "verify", next)
		run("restore", "restore", next, "--to", fmt.Sprintf("data-copy%d-0", round))
		run("restore --lazy", "restore", next, "--lazy", "--to", fmt.Sprintf("data-lazy%d-0", round))
		require.NoError(t, os.Remove(filepath.Join(i.dir, "volumes", "default", fmt.Sprintf("data-lazy%d-0.json", round))))
		run("", "snapshot", "delete", full, "--force")
		run("", "snapshot", "delete", next, "--force")
		run("gc", "bucket", "gc", "data-db-0", "--now")
		var used []string
		for _, operation := range smallFileOperations {
			used = append(used, fmt.Sprintf("%s %.2f", operation, times[operation][round].Seconds()))
		}
		t.Logf("%d files, round %d, CPU seconds: %s", n, round+1, strings.Join(used, ", "))
	}
	return times
}

// removeVolumes removes a dev directory, with all its arenas at once. An arena has one extent per
// small file, and the file system may wait for the disk to discard each extent.
func removeVolumes(t *testing.T, dir string) {
	began := time.Now()
	arenas, err := filepath.Glob(filepath.Join(dir, "nodes/*/*/*/replicas/*/arena"))
	require.NoError(t, err)
	var removals errgroup.Group
	for _, arena := range arenas {
		removals.Go(func() error { return os.Remove(arena) })
	}
	require.NoError(t, errors.Join(removals.Wait(), os.RemoveAll(dir)))
	t.Logf("%d arenas removed in %v", len(arenas), time.Since(began).Round(time.Second))
}

// writeSmallFiles writes every step-th of n files, 1,000 to a directory.
func writeSmallFiles(t *testing.T, root string, n, step int) {
	var writers errgroup.Group
	writers.SetLimit(4)
	for first := 0; first < n; first += 1000 {
		writers.Go(func() error {
			dir, content := filepath.Join(root, strconv.Itoa(first)), make([]byte, 3000)
			err := os.MkdirAll(dir, 0o755)
			for k := first; k < min(first+1000, n) && err == nil; k += step {
				_, _ = rand.Read(content[:500]) // the rest compresses, which keeps the bucket in memory small
				err = os.WriteFile(filepath.Join(dir, strconv.Itoa(k)), content, 0o644)
			}
			return err
		})
	}
	require.NoError(t, writers.Wait())
}

// awaitIdle waits up to 30 s for background work such as compactions, and returns the CPU time.
func awaitIdle(t *testing.T, pid int) time.Duration {
	last := cpuTimeOf(t, pid)
	for range 150 {
		time.Sleep(200 * time.Millisecond)
		previous := last
		if last = cpuTimeOf(t, pid); last-previous < 5*time.Millisecond {
			break
		}
	}
	return last
}
