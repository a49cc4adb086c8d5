//go:build tiering

package e2e

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	latencyGiB      = flag.Int64("snapshot-gib", 1, "GiB of data in TestTieringSnapshotLatency")
	latencyRounds   = flag.Int("snapshot-rounds", 4, "number of snapshots in TestTieringSnapshotLatency")
	latencyReplicas = flag.Int("snapshot-copies", 1, "number of replicas in TestTieringSnapshotLatency")
	latencyHotGiB   = flag.Int64("snapshot-hot-gib", 0,
		"evictAbove in GiB for TestTieringSnapshotLatency, for small disks; 0 disables eviction")
)

// TestTieringSnapshotLatency compares write latency in the 5 s around a snapshot with latency in
// the preceding 5 s. The first snapshot uploads the whole volume. The content compresses to one
// sixteenth, so that the bucket fits on the same disk.
func TestTieringSnapshotLatency(t *testing.T) {
	class := fmt.Sprint("replicas: ", *latencyReplicas)
	if *latencyHotGiB > 0 {
		class += fmt.Sprintf(", evictAbove: %dGi", *latencyHotGiB)
	}
	manifest := statefulSet(1, fmt.Sprint(*latencyGiB+1, "Gi")) + "---\napiVersion: remora.dev/v1alpha1\n" +
		"kind: VolumeClass\nmetadata: {name: default}\nspec: {" + class + "}"
	i := start(t, filepath.Join(tempDir(t), "dev"), manifest, "--bucket="+startGateway(t).String())
	f, err := os.Create(filepath.Join(i.mount("db-0"), "file"))
	require.NoError(t, err)
	chunk := make([]byte, 1<<20)
	for block := range slices.Chunk(chunk, 4096) {
		_, _ = rand.Read(block[:256])
	}
	for range *latencyGiB {
		for range 1 << 10 {
			_, err := f.Write(chunk)
			require.NoError(t, err)
		}
		require.NoError(t, f.Sync())
		i.awaitEviction(*latencyHotGiB << 30)
	}
	// Writes to a plain file measure the latency of the disk itself.
	plain, err := os.Create(filepath.Join(tempDir(t), "plain"))
	require.NoError(t, err)
	defer plain.Close()
	_, err = plain.Write(chunk)
	require.NoError(t, err)
	for n := 1; n <= *latencyRounds; n++ {
		name, took := fmt.Sprint("round-", n), make(chan time.Duration)
		time.AfterFunc(7*time.Second, func() {
			began := time.Now()
			i.takeSnapshot(name)
			took <- time.Since(began)
		})
		beside := make(chan string)
		go func() { beside <- pacedWrites(t, plain, 1) }()
		t.Logf("%d GiB, snapshot %d: %s; a plain file meanwhile: %s; the command took %d ms", *latencyGiB, n,
			pacedWrites(t, f, *latencyGiB<<10), <-beside, (<-took).Milliseconds())
		for !strings.Contains(i.commandOutput("snapshot", "show", "data-db-0@"+name), "stored") {
			time.Sleep(time.Second)
		}
	}
	require.NoError(t, f.Close())
	i.stop()
}

// awaitEviction waits until the volume keeps at most the given number of bytes on its local disk.
// If bytes is 0, it returns immediately.
func (i *instance) awaitEviction(bytes int64) {
	for ; bytes > 0; time.Sleep(500 * time.Millisecond) {
		if used, inBucket := i.contentBytes(); used-inBucket <= bytes {
			return
		}
	}
}

const writesPerSecond = 200

// pacedWrites overwrites 8 KiB at random offsets, each followed by fdatasync, and returns a latency
// summary. The writes are sequential because the kernel serializes the syncs of a FUSE file. A
// stall therefore shows as a single slow write, so the summary includes the maximum latency and the
// number of writes.
func pacedWrites(t *testing.T, f *os.File, mebibytes int64) string {
	page, pace := make([]byte, 8192), time.Tick(time.Second/writesPerSecond)
	_, _ = rand.Read(page)
	window := func(d time.Duration) string {
		var took []float64
		for end := time.Now().Add(d); time.Now().Before(end); <-pace {
			began := time.Now()
			_, err := f.WriteAt(page, mrand.Int64N(mebibytes<<7)<<13)
			require.NoError(t, errors.Join(err, syscall.Fdatasync(int(f.Fd()))))
			took = append(took, time.Since(began).Seconds()*1000)
		}
		slices.Sort(took)
		return fmt.Sprintf("p99 %.1f, longest %.0f ms of %d", took[len(took)*99/100], took[len(took)-1], len(took))
	}
	window(time.Second)
	return window(5*time.Second) + " before, " + window(5*time.Second) + " around"
}
