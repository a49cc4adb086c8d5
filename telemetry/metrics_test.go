package telemetry_test

import (
	"errors"
	"net/http/httptest"
	"runtime"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/telemetry"
)

// TestMetrics checks that metrics are collected even if no span endpoint is configured.
func TestMetrics(t *testing.T) {
	now := int64(0)
	r, err := telemetry.New(telemetry.Config{Service: "s", Now: func() int64 { now += 3000; return now },
		Registry: prometheus.NewPedanticRegistry()})
	require.NoError(t, err)
	v := r.Volume("data-db-0", telemetry.Sampling{})
	require.Same(t, v, r.Volume("data-db-0", telemetry.Sampling{Mode: telemetry.SampleOff}))
	for _, errno := range []syscall.Errno{0, 0, syscall.ENOSPC} {
		w := v.Begin(telemetry.OpWrite, 1, 2)
		w.SetRange(0, 4096)
		w.End(int32(errno))
	}
	v.Begin(telemetry.OpLookup, 1, 1).End(int32(syscall.ENOENT))
	v.Begin(telemetry.Op(200), 1, 1).End(-7)
	v.Commit(0, 1500, 3, 12288, 1, 3, nil)
	v.Commit(0, 9_000_000, 1, 0, 4, 4, errors.New("disk gone"))

	page := httptest.NewRecorder()
	r.Handler().ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	for _, line := range []string{
		`remora_fuse_request_bytes_total{op="write",volume="data-db-0"} 8192`,
		`remora_fuse_request_errors_total{errno="ENOENT",op="lookup",volume="data-db-0"} 1`,
		`remora_fuse_request_errors_total{errno="ENOSPC",op="write",volume="data-db-0"} 1`,
		`remora_fuse_request_errors_total{errno="_OTHER",op="other",volume="data-db-0"} 1`,
		`remora_commit_bytes_total{volume="data-db-0"} 12288`,
		`remora_commit_errors_total{volume="data-db-0"} 1`,
		`remora_trace_spans_created_total 7`,
		`remora_trace_spans_sampled_out_total 7`,
		`remora_fuse_request_duration_seconds_bucket{op="write",volume="data-db-0",le="2e-06"} 0`,
		`remora_fuse_request_duration_seconds_bucket{op="write",volume="data-db-0",le="4e-06"} 3`,
		`remora_fuse_request_duration_seconds_sum{op="write",volume="data-db-0"} 9e-06`,
		`remora_fuse_request_duration_seconds_count{op="write",volume="data-db-0"} 3`,
		`remora_commit_duration_seconds_count{volume="data-db-0"} 2`,
		`remora_commit_records_bucket{volume="data-db-0",le="4"} 2`,
		`remora_commit_records_sum{volume="data-db-0"} 4`,
		`remora_trace_spans_dropped_total{reason="queue_full"} 0`,
	} {
		require.Contains(t, page.Body.String(), line+"\n")
	}
	require.NotContains(t, page.Body.String(), `op="mkdir"`, "operations that were never requested have no series")
	closeNow(t, r)
	requireSpanAccounting(t, r)
}

func TestNilRecordsNothing(t *testing.T) {
	var r *telemetry.Recorder
	v := r.Volume("v", telemetry.Sampling{})
	require.Nil(t, v)
	v.SetSampling(telemetry.Sampling{})
	require.True(t, v.Commit(1, 2, 3, 4, 5, 6, nil).IsZero())
	io := v.Begin(telemetry.OpRead, 1, 2)
	require.Nil(t, io)
	io.SetRange(1, 2)
	io.SetInode(1)
	io.Stage(telemetry.StageFetch, 1, 2)
	io.Link(telemetry.SpanRef{})
	io.Record(1, 2)
	require.True(t, io.Ref().IsZero())
	io.End(5)
	closeNow(t, r)
}

// scrape fetches the metrics page with the Accept header that Prometheus sends.
func (g *rig) scrape(query string) string {
	page, q := httptest.NewRecorder(), httptest.NewRequest("GET", "/metrics?"+query, nil)
	q.Header.Set("Accept", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5")
	g.r.Handler().ServeHTTP(page, q)
	return page.Body.String()
}

func TestMetricsOfWaits(t *testing.T) {
	g := newRig(t, "off")
	for gone := range uint64(20) { // peers that are no longer members
		g.commit(-1, 6, ack(100+gone, -2, -1, 0))
	}
	g.coldRead(t, 70)
	g.fsync(0, 2000, 7, func(g *rig) { g.commit(2000, 7, ack(1, 0, 2000, 250)) })
	page := g.scrape("")
	for _, line := range []string{
		`remora_fuse_wait_seconds_total{op="fsync",volume="v",waited_for="peer"} 2`,
		`remora_fuse_wait_seconds_total{op="fsync",volume="v",waited_for="disk"} 0`,
		`remora_fuse_wait_seconds_total{op="read",volume="v",waited_for="fetch"} 0.1`,
		`remora_fuse_request_duration_seconds_sum{op="fsync",volume="v"} 2`,
		`remora_replicate_duration_seconds_sum{node="one",volume="v"} 2`,
		`remora_replicate_peer_sync_seconds_sum{node="one",volume="v"} 0.25`,
		`remora_fetch_duration_seconds_sum{node="two",volume="v"} 0.07`,
		`remora_fetch_bytes_total{node="two",volume="v"} 8192`,
		`remora_trace_last_export_timestamp_seconds 0`,
	} {
		require.Contains(t, page, line+"\n")
	}
	require.NotContains(t, page, `node=""`)
}

func TestHungRequestIsReportedInFlight(t *testing.T) {
	g := newRig(t, "off")
	expect := func(requests, oldest uint64) {
		t.Helper()
		runtime.GC()
		c := counters(t, g.r)
		require.Equal(t, requests, c["remora_fuse_requests_in_flight"])
		require.Equal(t, oldest, c["remora_fuse_oldest_request_seconds"])
	}
	first := g.at(0).Begin(telemetry.OpFsync, 1, 1)
	second := g.at(4000).Begin(telemetry.OpRead, 2, 1)
	g.at(7000)
	expect(2, 7)
	first.End(0)
	expect(1, 3)
	second.End(0)
	expect(0, 0)
	lock := g.at(7000).Begin(telemetry.OpSetlk, 3, 1)
	g.at(60_000)
	expect(1, 0)
	lock.End(0)
}

func TestExemplars(t *testing.T) {
	g := newRig(t, "slow:50ms")
	g.read(100, 100, 0)
	g.read(101, 10, 0)
	closeNow(t, g.r)
	page, id := g.scrape("exemplars=true"), hexID(g.rc.byName(t, "fuse.read").TraceId)
	require.Contains(t, page, `le="0.131072"} 2 # {trace_id="`+id+`"} 0.1 `)
	require.Contains(t, page, `le="0.016384"} 1`+"\n", "a trace that was sampled out has no exemplar")
	require.NotContains(t, g.scrape(""), "trace_id")
	require.NotZero(t, counters(t, g.r)["remora_trace_last_export_timestamp_seconds"])
}
