package telemetry_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

func TestAuto(t *testing.T) {
	g := newRig(t, "auto")
	kept := func(end, took int64, errno syscall.Errno) bool {
		const out = "remora_trace_spans_sampled_out_total"
		before := counters(t, g.r)[out]
		g.read(end, took, errno)
		return counters(t, g.r)[out] == before
	}
	require.True(t, kept(0, 0, 0), "the first request of each second is kept")
	require.False(t, kept(1, 4, 0))
	require.True(t, kept(2, 5, 0), "slow")
	require.True(t, kept(3, 0, syscall.EIO), "failed")
	for end := int64(1000); end <= 100_000; end += 10 {
		g.read(end, 12, 0)
	}
	require.False(t, kept(100_001, 80, 0), "the median is now 12 ms, so 80 ms is not an outlier")
	require.True(t, kept(100_002, 110, 0))
	for end := int64(101_000); end <= 162_000; end += 100 {
		g.read(end, 0, 0)
	}
	require.True(t, kept(162_001, 5, 0), "the 12 ms requests no longer affect the median after a minute")
}

func TestAutoKeepsNoSpanWithoutItsParent(t *testing.T) {
	g := newRig(t, "auto")
	for i, took := range []int64{1, 2, 50} {
		at := 100 * int64(i)
		commit := g.Commit(ms(at), ms(at+took), 1, 1, 1, 1, nil)
		g.Part(commit, ack(1, at, at+took, 0))
		g.Accepted(g.Begin(telemetry.OpWrite, 1, 1).Ref(), ms(0), ms(900), 1, 1, commit)
	}
	closeNow(t, g.r)
	require.Len(t, g.rc.spans, 4)
	require.Equal(t, "replicate 1 one", g.below(t, g.rc.spans[0]))
	require.Equal(t, "replicate 50 one", g.below(t, g.rc.spans[2]))
}

func TestSampleWeight(t *testing.T) {
	g := newRig(t, "ratio:0.4")
	g.read(0, 0, syscall.EIO)
	for range 200 {
		g.read(1, 1, 0)
	}
	closeNow(t, g.r)
	require.NotContains(t, attrs(g.rc.spans[0]), "remora.sample_weight", "every failure is kept")
	require.Equal(t, 2.5, attrs(g.rc.spans[1])["remora.sample_weight"])
}
