package restore_test

import (
	"bytes"
	"crypto/rand"
	"flag"
	"log/slog"
	"runtime"
	"runtime/metrics"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/upload"
)

var tebibytes = flag.Float64("tebibytes", 0, "size of the larger volume of TestLargeVolumes, with the real limit "+
	"of manifests; 0 means 160 GiB with a lowered one")

// cost is what one operation on a large volume takes.
type cost struct {
	operation                           string
	time, cpu                           time.Duration
	requests, sent, allocated, peakHeap int64
}

// largeVolume is a synthetic volume whose snapshots are in a hollow bucket.
type largeVolume struct {
	*synthetic
	t         *testing.T
	end       *hollowBucket
	source    *catalogue.Client
	cfg       upload.Config
	samples   []uint64 // the chunks that can be read
	costs     []cost
	listPages int64
}

// TestLargeVolumes runs the operations on snapshots for two synthetic volumes, and checks that their
// costs grow at most linearly.
func TestLargeVolumes(t *testing.T) {
	longtest.Skip(t)
	size, inline := int64(160<<30), int64(64<<10)
	if *tebibytes > 0 {
		size, inline = int64(*tebibytes*(1<<40)), 0
	}
	small, large := measureVolume(t, size/10, inline), measureVolume(t, size, inline)
	// An inline manifest has its pack list in one request. A repair reads the list pages twice.
	var paging int64
	if small.listPages == 0 {
		paging = 2 * large.listPages
	}
	for i, c := range large.costs {
		require.LessOrEqual(t, c.requests, 11*small.costs[i].requests+paging, c.operation)
		require.LessOrEqual(t, c.allocated, 13*small.costs[i].allocated, c.operation)
	}
}

func measureVolume(t *testing.T, size, inlineBytes int64) *largeVolume {
	v := &largeVolume{t: t, synthetic: newSynthetic(size)}
	v.samples = []uint64{0, v.chunks/2 + 1, v.chunks - 1}
	v.end, v.source = storeBlocks(t, v.synthetic, v.samples)
	v.cfg = upload.Config{Bucket: v.source.Bucket, Volume: volume, Name: "default/large", Store: v.synthetic, FS: disk.OS,
		Dir: t.TempDir(), Rand: rand.Reader, Now: time.Now, Logger: slog.New(slog.DiscardHandler), InlineBytes: inlineBytes}
	v.snapshot() // uploads the metadata
	for i := range uint64(10) {
		v.overwrite(v.chunks/10*i, record.ChunkBlocks)
	}
	require.LessOrEqual(t, v.measure("snapshot after 10 writes of 1 MiB", v.snapshot).sent, int64(20<<20))
	v.measure("deletion of older snapshots", func() { v.collect(1, 2) })
	require.NoError(t, v.source.Bucket.Delete(t.Context(), volume.Catalogue()))
	v.measure("repair", v.repair)
	v.measure("lazy restore", v.restoreLazily)
	for i := range uint64(2560) {
		v.overwrite(v.chunks/2560*i+1, 1)
	}
	v.measure("snapshot after 2,560 writes of 4 KiB", v.snapshot)
	v.measure("deletion of all snapshots", func() { v.collect(3, 4) })
	require.NoError(t, v.source.Bucket.List(t.Context(), volume.Prefix(), func(o bucket.Object) {
		require.Equal(t, volume.Catalogue(), o.Key)
	}))
	return &largeVolume{costs: v.costs, listPages: v.listPages}
}

func (v *largeVolume) snapshot() {
	_, err := upload.Run(v.t.Context(), v.cfg)
	require.NoError(v.t, err)
}

func (v *largeVolume) collect(snapshots ...pack.Number) {
	for _, n := range snapshots {
		require.NoError(v.t, v.source.Delete(v.t.Context(), n, false))
	}
	swept, err := v.source.Sweep(v.t.Context(), catalogue.SweepOptions{Now: true})
	require.NoError(v.t, err)
	require.GreaterOrEqual(v.t, swept.Objects, len(snapshots))
}

func (v *largeVolume) repair() {
	findings, err := bucketrepair.Run(v.t.Context(), bucketrepair.Config{Source: v.source, Tenant: "default", Name: "large"})
	require.NoError(v.t, err)
	require.Len(v.t, findings, 1)
	require.Equal(v.t, "missing", findings[0].Problem)
}

// restoreLazily installs the metadata in a real store, and then fetches the samples.
func (v *largeVolume) restoreLazily() {
	t := v.t
	s, err := restore.Find(t.Context(), v.source, 0)
	require.NoError(t, err)
	t.Logf("%d packs, %d pages of metadata and %d of the pack list", len(s.Packs), len(s.Pages), len(s.PackList))
	v.listPages = int64(len(s.PackList))
	c := &clone{t: t, cfg: store.Config{FS: disk.OS, Dir: t.TempDir(), Rand: rand.Reader, Logger: v.cfg.Logger, Bulk: true}}
	c.cfg.Checkpoint, err = s.Install(t.Context(), c.cfg, 1)
	require.NoError(t, err)
	c.open()
	defer c.close()
	for _, chunk := range v.samples {
		w, err := c.store.Absent(syntheticIno, chunk)
		require.NoError(t, err)
		require.Equal(t, v.want(chunk), w)
		pieces, err := s.Locate(t.Context(), w)
		require.NoError(t, err)
		require.Len(t, pieces, 1)
		require.NoError(t, s.Read(t.Context(), pieces[0], nil, func(content store.Content) error {
			content.Last = w.Last
			_, err := c.store.Filler.FillSealed(content)
			return err
		}))
		got, err := c.store.Exporter.Export(w)
		require.NoError(t, err)
		want, _ := v.ExportTo(w, store.Content{})
		require.True(t, bytes.Equal(want.Data, got.Data), "chunk %d", chunk)
	}
	p, err := c.store.Filler.Progress(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, (v.chunks-uint64(len(v.samples)))*record.ChunkSize, p.AbsentBytes)
}

// measure runs an operation, and records its cost.
func (v *largeVolume) measure(operation string, run func()) cost {
	heap := func() (inUse, allocated int64) {
		samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(samples)
		return int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64())
	}
	runtime.GC()
	before, allocated := heap()
	c, began, done := cost{operation: operation}, time.Now(), make(chan struct{})
	cpu := cpuTime(v.t)
	v.end.requests.Store(0)
	v.end.sent.Store(0)
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for running := true; running; {
			select {
			case <-done:
				running = false
			case <-time.After(5 * time.Millisecond):
			}
			inUse, total := heap()
			c.peakHeap, c.allocated = max(c.peakHeap, inUse-before), total-allocated
		}
	})
	func() { defer sampling.Wait(); defer close(done); run() }()
	c.time, c.requests, c.sent = time.Since(began).Round(time.Millisecond), v.end.requests.Load(), v.end.sent.Load()
	c.cpu = (cpuTime(v.t) - cpu).Round(time.Millisecond)
	v.t.Logf("%d GiB, %s: %v, %v of CPU, %d requests, %.1f MiB sent, %d MiB allocated, heap peaks at +%d MiB",
		v.chunks>>10, operation, c.time, c.cpu, c.requests, float64(c.sent)/(1<<20), c.allocated>>20, c.peakHeap>>20)
	v.costs = append(v.costs, c)
	return c
}

func cpuTime(t *testing.T) time.Duration {
	var now unix.Timespec
	require.NoError(t, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now))
	return time.Duration(now.Nano())
}
