package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
)

// TestForcedPromotion takes a volume over from a dev directory that keeps running.
func TestForcedPromotion(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	bucket, manifest := memoryBucket(t), withClass("{ship: 1s, standby: {lease: 10s}}")
	east := start(t, filepath.Join(tempDir(t), "east"), manifest, bucket)
	sum := east.inVolume("dd if=/dev/urandom of=file bs=1M count=4 conv=fsync status=none; md5sum file")
	east.waitForShippedLog(time.Now())

	dir := filepath.Join(tempDir(t), "west")
	promote := []string{"standby", "promote", "data-db-0", "--dir", dir, "--key", filepath.Join(east.dir, "keys", "default", "data-db-0.key"), bucket}
	require.Contains(t, east.commandOutput(promote...), "was not demoted")
	require.Contains(t, east.commandOutput(append(promote, "--force")...), "promoted, with the writes up to")
	require.Contains(t, east.inVolume("mkdir late 2>&1 || true"), "Input/output error")
	require.Equal(t, sum, east.inVolume("md5sum file"), "the old site keeps its data")
	require.Contains(t, east.commandOutput("snapshot", "delete", "data-db-0@1", "--force"), "this site may not change")

	west := start(t, dir, manifest, bucket)
	require.Equal(t, sum, west.inVolume("md5sum file; mkdir new; sync ."))
	west.waitForShippedLog(time.Now())
	require.Contains(t, west.commandOutput("bucket", "verify", "data-db-0"), "<nil>")
}

// TestFenceOfEachKind restarts a replaced site with a bucket that does not know of the promotion, so that only
// the replicas do.
func TestFenceOfEachKind(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	const class = "replicas: 3, ship: 1s, standby: {}"
	for kind, k := range map[string]struct{ volume, manifest string }{
		"ordinary": {"data-db-0", withClass("{" + class + "}")},
		"remote":   {"data-db-0", withClass("{" + class + ", " + remoteSettings + "}")},
		"shared":   {"common", sharedClaim("{" + class + "}")},
	} {
		t.Run(kind, func(t *testing.T) {
			bucket, dir := memoryBucket(t), filepath.Join(tempDir(t), "west")
			east := start(t, filepath.Join(tempDir(t), "east"), k.manifest, bucket)
			east.inVolume("echo kept >file; sync file")
			east.waitForShippedLog(time.Now())
			require.Contains(t, east.commandOutput("status"), k.volume+": the log is shipped up to")
			key := "--key=" + filepath.Join(east.dir, "keys", "default", k.volume+".key")
			// The promoted volume is then not in the first disk directory.
			require.Contains(t, east.commandOutput("restore", k.volume, "--to", "data-other-0", "--dir", dir, bucket, key), "<nil>")
			require.Contains(t, east.commandOutput("standby", "promote", k.volume, "--force", "--dir", dir, bucket, key), "promoted")
			east.inVolume("while touch late; do sleep 0.1; done")
			require.NotContains(t, east.commandOutput("status"), "shipped up to")
			east.stop()

			east = start(t, east.dir, k.manifest, memoryBucket(t))
			require.Contains(t, east.inVolume("mkdir later 2>&1 || true"), "Input/output error")
			require.Equal(t, "kept\n", east.inVolume("cat file"))
			require.Contains(t, east.commandOutput("status"), k.volume+": SUPERSEDED")
			east.stop()
			require.Equal(t, "kept\n", start(t, dir, k.manifest, bucket).inVolume("mkdir new; sync .; cat file"))
		})
	}
}
