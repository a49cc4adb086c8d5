package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// awaitSealFiles waits until the given number of replicas have a seal file.
func (i *instance) awaitSealFiles(want int) {
	i.t.Helper()
	require.Eventually(i.t, func() bool {
		files, _ := filepath.Glob(filepath.Join(i.dir, "nodes/*/*/disk-*/replicas/*", "seals"))
		return len(files) == want
	}, 3*time.Minute, 10*time.Millisecond, "want %d seal files", want)
}

// TestDiskFormatMigration converts the replicas of a released binary one at a time, under load and with
// kills, while they share a group with replicas of that binary. It then converts them back.
func TestDiskFormatMigration(t *testing.T) {
	longtest.Skip(t)
	old, dir := claimsRelease.binary(t), filepath.Join(tempDir(t), "dev")
	manifest := strings.Replace(statefulSet(1, "2Gi"), "class: default", "class: replicated", 1)
	i := startProgram(t, old, dir, manifest)
	i.inSync("db-0")
	sum := func() string {
		return i.program("", nil, "sh", "-c", `dd if="$0" bs=1M iflag=direct status=none | md5sum`,
			filepath.Join(i.mount("db-0"), "large")).run(5 * time.Minute)
	}
	i.program("", nil, "dd", "if=/dev/urandom", "of="+filepath.Join(i.mount("db-0"), "large"), "bs=1M", "count=1100",
		"conv=fsync").run(5 * time.Minute)
	want, l := sum(), i.ledger("db-0")

	for n, pod := range []string{"keeper-node-1", "db-0"} {
		l.waitForAcks(20)
		i.upgrade(pod, "--binary", programs.Remora).run(time.Minute)
		i.awaitSealFiles(n + 1)
	}
	i.killSidecar("db-0") // during the conversion
	l.waitForAcks(20)
	i.inSync("db-0")
	l.check()
	i.verifyReplicas("data-db-0")
	require.Equal(t, want, sum())
	require.True(t, i.end(syscall.SIGKILL))
	i.requireIntact()

	refusal := i.program("", nil, old, "check", dir).start()
	require.Error(t, refusal.wait(5*time.Minute))
	require.Contains(t, refusal.out.String(), "format version 2")

	i = startProgram(t, programs.Remora, dir, manifest)
	i.inSync("db-0")
	for _, pod := range []string{"keeper-node-1", "db-0"} {
		downgrade := i.upgrade(pod, "--binary", old).start()
		require.Error(t, downgrade.wait(time.Minute))
		require.Contains(t, downgrade.out.String(), "opens only disk format 1")
	}
	i.upgrade("db-0").run(time.Minute)
	i.stop()

	i = startProgram(t, programs.Remora, dir, manifest, "--sidecar-arg=--disk-format=1")
	i.awaitSealFiles(0)
	i.stop()
	require.NotNil(t, find(readSpans(t, filepath.Join(dir, "traces", "db-0.jsonl")), func(s span) bool {
		return s.Name == "volume.convert" && s.number(t, "remora.convert.chunks") > 0
	}), "the conversion has no span")
	i = startProgram(t, old, dir, manifest)
	i.inSync("db-0")
	require.Equal(t, want, sum())
}
