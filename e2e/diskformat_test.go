package e2e

import (
	"path/filepath"
	"strings"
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

// TestDiskFormatMigration lets three replicas outgrow format 1, under load and with a kill.
func TestDiskFormatMigration(t *testing.T) {
	longtest.Skip(t)
	dir := filepath.Join(tempDir(t), "dev")
	manifest := strings.Replace(statefulSet(1, "2Gi"), "class: default", "class: replicated", 1)
	i := start(t, dir, manifest)
	i.inSync("db-0")
	sum := func() string {
		return i.program("", nil, "sh", "-c", `dd if="$0" bs=1M iflag=direct status=none | md5sum`,
			filepath.Join(i.mount("db-0"), "large")).run(5 * time.Minute)
	}
	l := i.ledger("db-0")
	i.program("", nil, "dd", "if=/dev/urandom", "of="+filepath.Join(i.mount("db-0"), "large"), "bs=1M", "count=1100",
		"conv=fsync").run(5 * time.Minute)
	want := sum()
	i.awaitSealFiles(3)
	i.killSidecar("db-0")
	l.waitForAcks(20)
	i.inSync("db-0")
	l.check()
	i.verifyReplicas("data-db-0")
	require.Equal(t, want, sum())
	i.stop()
	i.requireIntact()
	require.NotNil(t, find(readSpans(t, filepath.Join(dir, "traces", "keeper-node-1.jsonl")), func(s span) bool {
		return s.Name == "volume.convert" && s.number(t, "remora.convert.chunks") > 0
	}), "the conversion has no span")
}
