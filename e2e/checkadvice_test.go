package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// finding is one entry of `remora check -o json`.
type finding struct{ Path, What, Means, Advice string }

// findings runs `remora check` on a stopped instance and returns its findings. The check must fail,
// and the advice of each finding must contain the given text.
func (i *instance) findings(advice string) []finding {
	i.t.Helper()
	out, err := i.supervised.Command(time.Minute, "check", "-o", "json", i.dir)
	require.Error(i.t, err, "%s", out)
	var report struct{ Findings []finding }
	require.NoError(i.t, json.NewDecoder(strings.NewReader(string(out))).Decode(&report), "%s", out)
	require.NotEmpty(i.t, report.Findings)
	text, _ := i.supervised.Command(time.Minute, "check", i.dir)
	for _, f := range report.Findings {
		require.Contains(i.t, f.Advice, advice, "%+v", f)
		require.Equal(i.t, 1, strings.Count(string(text), "advice: "+f.Advice), "%s", text)
	}
	return report.Findings
}

// flipBit flips one bit in each file below the nodes' directory that matches a pattern. A negative
// offset counts from the end.
func (i *instance) flipBit(pattern string, offset int64) {
	i.t.Helper()
	files, err := filepath.Glob(filepath.Join(i.dir, "nodes", pattern))
	require.NoError(i.t, err)
	require.NotEmpty(i.t, files, pattern)
	for _, name := range files {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		require.NoError(i.t, err)
		info, err := f.Stat()
		require.NoError(i.t, err)
		b, at := []byte{0}, (offset+info.Size())%info.Size()
		_, err = f.ReadAt(b, at)
		require.NoError(i.t, err)
		_, err = f.WriteAt([]byte{b[0] ^ 1}, at)
		require.NoError(i.t, err)
		require.NoError(i.t, f.Close())
	}
}

// stoppedWithFile leaves a volume with a file of 1 MiB in the first slot of each arena, and returns
// the file's checksum.
func stoppedWithFile(t *testing.T, manifest string, args ...string) (*instance, string) {
	needRoot(t)
	i := startProgram(t, programs.Remora, filepath.Join(tempDir(t), "dev"), manifest, args...)
	sum := i.inVolume(fmt.Sprintf(overwriteFile, 16))
	if strings.Contains(manifest, "replicated") {
		i.verifyReplicas("data-db-0") // every replica has the file
	}
	i.stop()
	return i, sum
}

// TestCheckAdvice corrupts a volume in each way for which `remora check` has advice, and follows
// that advice. The problem must then be gone, and the data must be intact.
func TestCheckAdvice(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const replica = "/default/disk-0/replicas/*/"
	run := func(name string, test func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}

	run("redundant-copies", func(t *testing.T) {
		i, sum := stoppedWithFile(t, statefulSet(1, "1Gi"))
		i.flipBit("node-0/default/disk-0/superblock", 40)
		i.flipBit("node-0"+replica+"superblock", 40)
		require.Len(t, i.findings("Start the volume"), 2)
		i.startAgain()
		require.Equal(t, sum, i.inVolume(readFile))
		i.stop()
		i.requireIntact()
	})

	run("header-copy", func(t *testing.T) {
		i, sum := stoppedWithFile(t, statefulSet(1, "1Gi"))
		i.flipBit("node-0/default/disk-0/journal/*.seg", -100)
		require.Len(t, i.findings("No action is needed"), 1)
		i.startAgain()
		require.Equal(t, sum, i.inVolume(readFile))
		i.stop()
		i.requireIntact()
	})

	run("with-other-replicas", func(t *testing.T) {
		i, sum := stoppedWithFile(t, replicated(1))
		for _, file := range []string{"arena", "meta/*.sst", "../../journal/*.seg"} {
			if strings.HasSuffix(file, ".seg") {
				i.flip("node-1/default/disk-0/journal/*.seg", 0)
			} else {
				i.flipBit("node-1"+replica+file, 100)
			}
			i.findings("`remora verify VOLUME --scrub`")
			i.startAgain()
			i.inSync("db-0")
			i.verifyReplicas("data-db-0")
			require.Equal(t, sum, i.inVolume(readFile))
			i.stop()
			if !strings.HasSuffix(file, ".seg") {
				i.requireIntact()
			}
		}
		for _, f := range i.findings("A replaced replica stays on the disk") {
			require.Contains(t, f.Path, "node-1/default/disk-0/")
		}
		i.mustRun("check", filepath.Join(i.dir, "nodes/node-1/default/disk-1"))
	})

	run("only-replica", func(t *testing.T) {
		b := newLocalBucket(t)
		i, sum := stoppedWithFile(t, statefulSet(1, "1Gi"), b.flag)
		i.startAgain()
		i.mustRun("snapshot", "create", "data-db-0", "--name", "backup", "--dir", i.dir)
		i.stop()

		i.flipBit("node-0"+replica+"arena", 100)
		inode := regexp.MustCompile(`inode (\d+)`).FindStringSubmatch(i.findings("find MOUNT -inum INODE")[0].Means)[1]
		i.startAgain()
		require.Equal(t, "./file\n", i.inVolume("find . -inum "+inode))
		require.Equal(t, sum, i.inVolume("cp .snapshots/backup/file file; "+readFile))
		i.stop()
		i.requireIntact()

		i.flipBit("node-0"+replica+"meta/*.sst", 100)
		i.findings("restore a snapshot into a new volume")
		i.requireRestores(b, "", sum, "data-db-0@backup")
	})

	run("frozen-state", func(t *testing.T) {
		b := newLocalBucket(t)
		i, _ := stoppedWithFile(t, statefulSet(1, "1Gi"), b.flag)
		i.startAgain()
		b.unavailable.Store(true)
		i.mustRun("snapshot", "create", "data-db-0", "--name", "corrupt", "--no-wait", "--dir", i.dir)
		sum := i.inVolume(fmt.Sprintf(overwriteFile, 1))
		i.stop()
		i.flipBit("node-0"+replica+"frozen/*/undo", 5000)
		i.findings("take a new snapshot")
		b.unavailable.Store(false)
		i.startAgain()
		i.mustRun("snapshot", "create", "data-db-0", "--name", "new", "--dir", i.dir)
		require.Equal(t, sum, i.inVolume("cksum <.snapshots/new/file"))
		i.stop()
		i.requireIntact()
	})

	run("not-checked", func(t *testing.T) {
		i := startOne(t)
		require.Contains(t, i.printedByCheck(), "stop its pod (or remora dev) first")
		i.stop()
		keys := filepath.Join(tempDir(t), "keys")
		require.NoError(t, os.Rename(filepath.Join(i.dir, "keys"), keys))
		require.Contains(t, i.printedByCheck(), "with --keys")
		i.mustRun("check", i.dir, "--keys", keys)
	})
}

// printedByCheck runs `remora check`, requires it to fail without reporting corruption, and returns
// its output.
func (i *instance) printedByCheck() string {
	i.t.Helper()
	out, err := i.supervised.Command(time.Minute, "check", i.dir)
	require.Error(i.t, err, "%s", out)
	require.NotContains(i.t, string(out), "advice:", "nothing is corrupt")
	return string(out)
}
