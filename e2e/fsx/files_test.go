package fsx

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// first returns and logs the first seed of a test: the value of -seed, or else a random value.
func first(t *testing.T) uint64 {
	t.Helper()
	seed := *firstArg
	if seed == 0 {
		seed = rand.Uint64N(1 << 40)
	}
	t.Logf("first seed %d", seed)
	return seed
}

// batch is a set of seeds whose workers run concurrently.
type batch struct {
	t          *testing.T
	dir        string // directory of the files under test
	states     string // directory of the saved models
	place      string // "volume", or "ruler" for a plain directory
	workRole   string // worker that runs the operations: "exercise" or "drive"
	verifyRole string // worker that verifies the result: "verify" or "verifylanes"
	seeds      []uint64
	summary    map[string]int // number of seeds, by profile and capabilities
}

func (b *batch) path(seed uint64) string { return filepath.Join(b.dir, strconv.FormatUint(seed, 10)) }
func (b *batch) state(seed uint64) string {
	return filepath.Join(b.states, strconv.FormatUint(seed, 10))
}

// exercise starts a worker for each seed.
func (b *batch) exercise() (all []*worker) {
	for _, seed := range b.seeds {
		run(b.t, "mkdir", "-p", b.path(seed))
		all = append(all, startWorker(b.t, b.workRole, b.path(seed), b.state(seed), strconv.FormatUint(seed, 10), strconv.Itoa(*ops), b.place))
	}
	return all
}

// finish records each worker's summary, verifies its files one last time, and removes them.
func (b *batch) finish(all []*worker) {
	for n, w := range all {
		summary, _, _ := strings.Cut(w.out.String(), ";")
		b.summary[summary]++
		// A volume must support unaligned O_DIRECT. It cannot support collapse and insert, which
		// Linux does not forward to FUSE servers.
		if b.place == "volume" {
			require.NotContains(b.t, summary, "O_DIRECT")
		}
		run(b.t, programs.Self, "worker", b.verifyRole, b.path(b.seeds[n]), b.state(b.seeds[n]))
		run(b.t, "rm", "-r", b.path(b.seeds[n]))
	}
}

func repeatFiles(test string, seed uint64) string {
	return fmt.Sprintf("go test ./e2e/fsx -run '^%s$' -count=1 -v -args -seed=%d -seeds=1 -ops=%d -kills=%d", test, seed, *ops, *kills)
}

// batches splits the seeds into batches of at most -jobs seeds, and calls do for each batch.
func batches(t *testing.T, b batch, do func(b *batch, n int)) {
	t.Helper()
	b.t, b.states, b.summary = t, tempDir(t), map[string]int{}
	from := first(t)
	for n := 0; n*(*jobs) < *seeds; n++ {
		b.seeds = nil
		for k := n * *jobs; k < min((n+1)*(*jobs), *seeds); k++ {
			b.seeds = append(b.seeds, from+uint64(k))
		}
		do(&b, n)
	}
	for summary, times := range b.summary {
		t.Logf("%d seeds: %s", times, summary)
	}
}

// ruler runs the workers in a plain directory. A failure there indicates a bug in the tests.
func ruler(t *testing.T, workRole, verifyRole string) {
	t.Helper()
	t.Parallel()
	k := newKiller(nil, 0)
	batches(t, batch{dir: tempDir(t), place: "ruler", workRole: workRole, verifyRole: verifyRole}, func(b *batch, _ int) {
		all := b.exercise()
		k.wait(t, all, false, func(n int) string { return repeatFiles(t.Name(), b.seeds[n]) })
		b.finish(all)
	})
}

// volume runs the workers on a volume, and kills the sidecar during every second batch.
func volume(t *testing.T, manifest, workRole, verifyRole string, flags ...string) {
	t.Helper()
	t.Parallel()
	i := startDev(t, manifest, flags...)
	used := i.status().Used
	k := newKiller(i, rand.Uint64())
	batches(t, batch{dir: i.mount, place: "volume", workRole: workRole, verifyRole: verifyRole}, func(b *batch, n int) {
		all := b.exercise()
		k.wait(t, all, n%2 == 1 || *seeds <= *jobs, func(n int) string { return repeatFiles(t.Name(), b.seeds[n]) })
		k.remount()
		b.finish(all)
		i.waitUntilEmpty(used)
		if n%5 == 4 {
			t.Logf("%d seeds done", (n+1)**jobs)
		}
	})
	i.check()
	t.Logf("%d operations on %d seeds, %v", *seeds**ops, *seeds, k)
	require.True(t, *kills == 0 || k.done > 0, "the sidecar was never killed")
}

// TestFiles runs random operations on files, with one process per pair of files.
func TestFiles(t *testing.T) {
	longtest.Skip(t)
	volume(t, encrypted, "exercise", "verify")
}

// TestRemoteMounts is TestFiles, TestLanes and TestMappers on each kind of remote mount.
func TestRemoteMounts(t *testing.T) {
	longtest.Skip(t)
	for kind, manifest := range map[string]string{"sole": remoteMount, "pipelined": pipelined, "shared": sharedClaim} {
		t.Run(kind+"-files", func(t *testing.T) { volume(t, manifest, "exercise", "verify") })
		t.Run(kind+"-lanes", func(t *testing.T) { volume(t, manifest, "drive", "verifylanes") })
		t.Run(kind+"-mappers", func(t *testing.T) { mappedVolume(t, manifest) })
	}
}

// TestSerialDirectIO is TestFiles and TestLanes in a class with directIO: serial.
func TestSerialDirectIO(t *testing.T) {
	longtest.Skip(t)
	t.Run("files", func(t *testing.T) { volume(t, serial, "exercise", "verify") })
	t.Run("lanes", func(t *testing.T) { volume(t, serial, "drive", "verifylanes") })
}

// TestDirectWrites is TestFiles, TestLanes and TestMappers as on a kernel whose writeback erases appends.
func TestDirectWrites(t *testing.T) {
	longtest.Skip(t)
	const flag = "--sidecar-arg=--direct-writes"
	for kind, manifest := range map[string]string{
		"local": encrypted, "serial": serial, "pipelined": pipelined, "shared": sharedClaim,
	} {
		t.Run(kind+"-files", func(t *testing.T) { volume(t, manifest, "exercise", "verify", flag) })
		t.Run(kind+"-lanes", func(t *testing.T) { volume(t, manifest, "drive", "verifylanes", flag) })
		t.Run(kind+"-mappers", func(t *testing.T) { mappedVolume(t, manifest, flag) })
	}
}

// TestFilesRuler is TestFiles on a plain directory.
func TestFilesRuler(t *testing.T) { ruler(t, "exercise", "verify") }

// TestLanes runs random operations with four concurrent threads per file, on an unencrypted volume.
func TestLanes(t *testing.T) { volume(t, unencrypted, "drive", "verifylanes") }

// TestLanesRuler is TestLanes on a plain directory.
func TestLanesRuler(t *testing.T) { ruler(t, "drive", "verifylanes") }
