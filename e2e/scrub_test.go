package e2e

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/internal/longtest"
	sidecar "github.com/remora-storage/remora/sidecar/status"
)

// TestBucketScrub deletes one pack and corrupts another. Without any command, that must be reported, and
// both the next snapshot and the shipped log must be intact.
func TestBucketScrub(t *testing.T) {
	longtest.Skip(t)
	needRoot(t)
	objects := faulty.New()
	bucket, manifest := bucketOf(t, objects), withClass("{ship: 1s, bucketScrub: {every: 1s, rate: 1Gi}}")
	i := start(t, filepath.Join(tempDir(t), "dev"), manifest, bucket)
	sum := i.inVolume("head -c 40M /dev/urandom | tee file | cksum; sync file")
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "<nil>")
	packs := slices.DeleteFunc(objects.Keys(), func(key string) bool { return len(objects.Object(key)) < 8<<20 })
	require.NoError(t, objects.Delete(t.Context(), packs[0]))
	objects.Corrupt(packs[1], 100_000)

	volume := func() sidecar.Volume {
		var r sidecar.Report
		require.NoError(t, json.Unmarshal(i.statusJSON(), &r))
		return r.Pods[0].Volumes[0]
	}
	require.Eventually(t, func() bool {
		scrub := volume().BucketScrub
		return scrub != nil && scrub.Found == 2 && scrub.Lost == 0
	}, time.Minute, 100*time.Millisecond, "%s", i.out)
	require.Contains(t, i.commandOutput("status"), "hold missing or corrupt packs")
	require.NotContains(t, i.commandOutput("bucket", "verify", "data-db-0"), "<nil>")
	i.inVolume("echo logged >later; sync later")
	written := time.Now()
	require.Eventually(t, func() bool {
		i.inVolume("date >tick; sync tick")
		return volume().Log.Until.After(written.Add(2 * time.Second))
	}, time.Minute, 100*time.Millisecond, "%s", i.out)
	i.stop()

	dir, key := filepath.Join(tempDir(t), "other"), filepath.Join(i.dir, "keys", "default", "data-db-0.key")
	require.Contains(t, i.commandOutput("restore", "data-db-0@latest", "--to", "data-db-0", "--dir", dir, "--key", key, bucket), "<nil>")
	i = start(t, dir, manifest, bucket)
	require.Equal(t, sum+"logged\n", i.inVolume("cksum <file; cat later"))
	i.stop()
}
