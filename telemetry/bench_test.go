package telemetry_test

import (
	"context"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

// discardRecorder returns a recorder that encodes spans and writes them to /dev/null.
func discardRecorder(tb testing.TB) *telemetry.Recorder {
	r, err := telemetry.New(telemetry.Config{Service: "bench", Endpoint: "file:/dev/null"})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, r.Close(context.Background())) })
	return r
}

// write makes all the telemetry calls that the I/O path makes for one write request.
func write(v *telemetry.VolumeRecorder, seq uint64) {
	io := v.Begin(telemetry.OpWrite, seq, 42)
	io.SetRange(4096, 4096)
	t := telemetry.Now()
	io.Stage(telemetry.StageOverlay, t, t+1000)
	io.Stage(telemetry.StageJournal, t+1000, t+2000)
	io.Record(1, seq)
	io.End(0)
}

// fsync makes the telemetry calls for one fsync and its group commit on a volume with three
// replicas.
func fsync(v *telemetry.VolumeRecorder, seq uint64) {
	io := v.Begin(telemetry.OpFsync, seq, 42)
	io.SetCaller(812)
	start, end := telemetry.Now(), telemetry.Now()
	v.Synced(start, end)
	commit := v.Commit(start, end, 1, 4096, seq, seq, nil)
	for peer := range uint64(3) {
		v.Part(commit, telemetry.Part{Peer: peer, Start: start, End: end, Synced: int64(peer)})
	}
	io.Committed(start, seq, commit)
	io.End(0)
}

func BenchmarkFsync(b *testing.B) {
	v := discardRecorder(b).Volume("data-db-0", telemetry.Sampling{Mode: telemetry.SampleOff})
	b.ReportAllocs()
	for i := uint64(1); b.Loop(); i++ {
		fsync(v, i)
	}
}

// TestNoAllocations checks that recording a request does not allocate. It also passes under the
// race detector, where sync.Pool drops items at random, because AllocsPerRun rounds down.
func TestNoAllocations(t *testing.T) {
	for _, sampling := range []string{"auto", "every", "slow:1s", "off"} {
		s, err := telemetry.ParseSampling(sampling)
		require.NoError(t, err)
		r, err := telemetry.New(telemetry.Config{Service: "test", Endpoint: "file:/dev/null", BatchSize: 65536,
			FlushEvery: 1 << 40}) // keep the exporter idle so that its allocations are not counted
		require.NoError(t, err)
		v := r.Volume("data-db-0", s)
		require.Zero(t, testing.AllocsPerRun(1000, func() { write(v, 7) }), sampling)
		require.Zero(t, testing.AllocsPerRun(1000, func() { v.Commit(1, 2, 3, 4, 5, 6, nil) }), sampling)
		seq := uint64(7)
		require.Zero(t, testing.AllocsPerRun(1000, func() { seq++; fsync(v, seq) }), sampling)
		require.NoError(t, r.Close(context.Background()))
	}
}

func BenchmarkWrite(b *testing.B) {
	for _, sampling := range []string{"auto", "every", "slow:1s", "off"} {
		b.Run(sampling, func(b *testing.B) {
			s, err := telemetry.ParseSampling(sampling)
			require.NoError(b, err)
			v := discardRecorder(b).Volume("data-db-0", s)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				write(v, uint64(i))
			}
		})
	}
}

// BenchmarkBeginEnd measures the minimum cost of recording a request, without any stages.
func BenchmarkBeginEnd(b *testing.B) {
	v := discardRecorder(b).Volume("data-db-0", telemetry.Sampling{})
	b.ReportAllocs()
	for b.Loop() {
		v.Begin(telemetry.OpGetattr, 1, 42).End(0)
	}
}

func BenchmarkNow(b *testing.B) {
	for b.Loop() {
		telemetry.Now()
	}
}

func BenchmarkWriteParallel(b *testing.B) {
	v := discardRecorder(b).Volume("data-db-0", telemetry.Sampling{})
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for i := uint64(0); pb.Next(); i++ {
			write(v, i)
		}
	})
}

// BenchmarkExported measures the total telemetry cost of a write plus fsync with three replicas,
// including encoding. Run it with -cpu 1.
func BenchmarkExported(b *testing.B) {
	r, err := telemetry.New(telemetry.Config{Service: "bench", Endpoint: "file:/dev/null"})
	require.NoError(b, err)
	v := r.Volume("data-db-0", telemetry.Sampling{})
	b.ReportAllocs()
	for i := uint64(1); b.Loop(); i++ {
		write(v, i)
		if fsync(v, i); i%32 == 0 {
			runtime.Gosched() // let the exporter run
		}
	}
	closeNow(b, r)
	require.Zero(b, counters(b, r)["queue_full"])
}
