package telemetry_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/remora-storage/remora/telemetry"
)

// receiver is a fake OTLP/HTTP receiver. It decodes requests as TracesData, which has the same wire
// format as ExportTraceServiceRequest.
type receiver struct {
	*httptest.Server
	got chan struct{} // signaled once per request, whether accepted or not

	mu     sync.Mutex
	status int    // if nonzero, returned instead of 200
	body   []byte // body of successful responses
	spans  []*trace.Span
	paths  []string
}

func newReceiver(tb testing.TB) *receiver {
	rc := &receiver{got: make(chan struct{}, 1<<16)}
	rc.Server = httptest.NewServer(http.HandlerFunc(rc.export))
	tb.Cleanup(rc.Close)
	return rc
}

func (rc *receiver) respond(status int) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.status = status
}

func (rc *receiver) export(w http.ResponseWriter, q *http.Request) {
	defer func() { rc.got <- struct{}{} }()
	payload, err := io.ReadAll(q.Body)
	if err != nil {
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.paths = append(rc.paths, q.Method+" "+q.URL.Path+" "+q.Header.Get("Content-Type"))
	if rc.status != 0 {
		w.WriteHeader(rc.status)
		return
	}
	rc.add(payload)
	_, _ = w.Write(rc.body)
}

func (rc *receiver) add(payload []byte) {
	var data trace.TracesData
	if err := proto.Unmarshal(payload, &data); err != nil {
		panic(err) // httptest logs the panic, and the test fails on the missing spans
	}
	for _, resource := range data.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			rc.spans = append(rc.spans, scope.Spans...)
		}
	}
}

// byName returns the span with the given name and requires that there is exactly one.
func (rc *receiver) byName(tb testing.TB, name string) *trace.Span {
	tb.Helper()
	rc.mu.Lock()
	defer rc.mu.Unlock()
	var found *trace.Span
	for _, s := range rc.spans {
		if s.Name == name {
			require.Nil(tb, found, "two spans named %s", name)
			found = s
		}
	}
	require.NotNil(tb, found, "no span named %s", name)
	return found
}

// attrs returns the attributes of a span as a map of Go values.
func attrs(s *trace.Span) map[string]any {
	m := map[string]any{}
	for _, a := range s.Attributes {
		switch v := a.Value.Value.(type) {
		case *common.AnyValue_StringValue:
			m[a.Key] = v.StringValue
		case *common.AnyValue_BoolValue:
			m[a.Key] = v.BoolValue
		case *common.AnyValue_DoubleValue:
			m[a.Key] = v.DoubleValue
		case *common.AnyValue_IntValue:
			m[a.Key] = v.IntValue
		}
	}
	return m
}

// seed returns a fixed random seed, so that span IDs are the same in every run.
func seed() io.Reader {
	var b []byte
	for i := range uint64(3) {
		b = binary.LittleEndian.AppendUint64(b, i)
	}
	return bytes.NewReader(b)
}

// clock returns a Config.Now function that advances by one microsecond per call.
func clock() func() int64 {
	var mu sync.Mutex
	now := int64(1_700_000_000_000_000_000)
	return func() int64 {
		mu.Lock()
		defer mu.Unlock()
		now += 1000
		return now
	}
}

func hexID(id []byte) string { return hex.EncodeToString(id) }

func closeNow(tb testing.TB, r *telemetry.Recorder) {
	tb.Helper()
	require.NoError(tb, r.Close(context.Background()))
}

// counters returns the sum of each counter and gauge in the registry, by metric name. Dropped spans
// are also listed under their reason.
func counters(tb testing.TB, r *telemetry.Recorder) map[string]uint64 {
	tb.Helper()
	families, err := r.Registry().Gather()
	require.NoError(tb, err)
	sums := map[string]uint64{}
	for _, f := range families {
		for _, m := range f.Metric {
			v := uint64(m.GetCounter().GetValue() + m.GetGauge().GetValue())
			sums[f.GetName()] += v
			for _, l := range m.Label {
				if l.GetName() == "reason" {
					sums[l.GetValue()] += v
				}
			}
		}
	}
	return sums
}

// requireSpanAccounting checks that a closed recorder accounts for every span, and returns its
// counters.
func requireSpanAccounting(tb testing.TB, r *telemetry.Recorder) map[string]uint64 {
	tb.Helper()
	c := counters(tb, r)
	require.Equal(tb, c["remora_trace_spans_created_total"], c["remora_trace_spans_exported_total"]+
		c["remora_trace_spans_sampled_out_total"]+c["remora_trace_spans_dropped_total"], "%v", c)
	require.Zero(tb, c["remora_trace_queue_requests"])
	return c
}
