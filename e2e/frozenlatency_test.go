//go:build tiering

package e2e

import (
	"crypto/rand"
	"flag"
	mrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

var (
	latencyGiB    = flag.Int64("snapshot-gib", 1, "of content in TestTieringSnapshotLatency")
	latencyRounds = flag.Int("snapshot-rounds", 4, "snapshots in it")
)

// TestTieringSnapshotLatency compares writes in the 5 s around a snapshot with those of the 5 s before. The
// first snapshot sends everything. The content compresses to a sixteenth, so that the bucket fits beside it.
func TestTieringSnapshotLatency(t *testing.T) {
	manifest := statefulSet(1, "100Gi") + "---\napiVersion: remora.dev/v1alpha1\nkind: VolumeClass\n" +
		"metadata: {name: default}\nspec: {replicas: 1}\n"
	i := start(t, filepath.Join(tempDir(t), "dev"), manifest, "--bucket="+startGateway(t).String())
	f, err := os.Create(filepath.Join(i.mount("db-0"), "file"))
	require.NoError(t, err)
	chunk := make([]byte, 1<<20)
	for block := range slices.Chunk(chunk, 4096) {
		_, _ = rand.Read(block[:256])
	}
	for range *latencyGiB << 10 {
		_, err := f.Write(chunk)
		require.NoError(t, err)
	}
	require.NoError(t, f.Sync())
	for n := 1; n <= *latencyRounds; n++ {
		took := make(chan time.Duration)
		time.AfterFunc(7*time.Second, func() {
			began := time.Now()
			i.takeSnapshot("")
			took <- time.Since(began)
		})
		all := pacedWrites(t, f, 11)
		before, around := all[writesPerSecond:6*writesPerSecond], all[6*writesPerSecond:]
		slices.Sort(before)
		slices.Sort(around)
		p99, last := len(before)*99/100, len(before)-1
		t.Logf("%d GiB, snapshot %d, taken in %d ms: p99 %.1f ms before, %.1f around; longest %.1f and %.1f",
			*latencyGiB, n, (<-took).Milliseconds(), before[p99], around[p99], before[last], around[last])
		i.awaitStored(n)
	}
	require.NoError(t, f.Close())
	i.stop()
}

const writesPerSecond = 1000

// pacedWrites overwrites 8 KiB at random places, each with an fsync. It returns the milliseconds from when each
// was due, so a stall counts for all the writes that it delays.
func pacedWrites(t *testing.T, f *os.File, seconds int) []float64 {
	const writers = 8
	took, start, page := make([]float64, seconds*writesPerSecond), time.Now(), make([]byte, 8192)
	_, _ = rand.Read(page)
	var all errgroup.Group
	for w := range writers {
		all.Go(func() (err error) {
			for n := w; n < len(took) && err == nil; n += writers {
				due := start.Add(time.Duration(n) * time.Second / writesPerSecond)
				time.Sleep(time.Until(due))
				if _, err = f.WriteAt(page, mrand.Int64N(*latencyGiB<<17)<<13); err == nil {
					err = f.Sync()
				}
				took[n] = time.Since(due).Seconds() * 1000
			}
			return err
		})
	}
	require.NoError(t, all.Wait())
	return took
}
