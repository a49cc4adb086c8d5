package telemetry_test

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	metricspb "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	"google.golang.org/protobuf/proto"

	"github.com/remora-storage/remora/telemetry"
)

func recorderWith(t *testing.T, endpoint string, env ...string) *telemetry.Recorder {
	cfg, err := telemetry.FromList(append(env, "OTEL_SERVICE_NAME=s", "OTEL_EXPORTER_OTLP_ENDPOINT="+endpoint))
	require.NoError(t, err)
	r, err := telemetry.New(cfg)
	require.NoError(t, err)
	return r
}

func TestWorkflowConnectsProcesses(t *testing.T) {
	rc, w := newReceiver(t), telemetry.Failover("uid")
	controller, sidecar := recorderWith(t, rc.URL), recorderWith(t, rc.URL)
	ctx, open := sidecar.Start(sidecar.Join(t.Context(), w), "open")
	require.ErrorIs(t, telemetry.Step(ctx, "step", func(context.Context) error { return io.EOF }), io.EOF)
	open.End()
	v := sidecar.Volume("v", telemetry.Sampling{Mode: telemetry.SampleOff})
	v.TraceFirstIO(w)
	for _, op := range []telemetry.Op{telemetry.OpLookup, telemetry.OpWrite, telemetry.OpRead} {
		v.Begin(op, 1, 1).End(0)
	}
	closeNow(t, sidecar)
	for range 2 { // as after a failed status update
		controller.Root(w, time.Now().Add(-time.Minute)).End()
	}
	closeNow(t, controller)

	require.GreaterOrEqual(t, len(rc.spans), 4)
	step, opened, first, root := rc.spans[0], rc.spans[1], rc.spans[2], rc.spans[3]
	for _, s := range rc.spans {
		assert.Equal(t, "94909adda7050e324363db730be1bdbf", hex.EncodeToString(s.TraceId), "all releases must derive the same ID")
	}
	assert.Equal(t, [][]byte{opened.SpanId, root.SpanId, root.SpanId, nil},
		[][]byte{step.ParentSpanId, opened.ParentSpanId, first.ParentSpanId, root.ParentSpanId})
	assert.NotZero(t, step.GetStatus().GetCode())
	assert.Equal(t, "write", attrs(first)["remora.op"])
	assert.GreaterOrEqual(t, time.Duration(root.EndTimeUnixNano-root.StartTimeUnixNano), time.Minute)
}

// The sampler applies to I/O too, and keeps or drops a workflow as a whole.
func TestSamplerVariable(t *testing.T) {
	const rounds = 1000
	for sampler, share := range map[string]float64{"always_on": 1, "always_off": 0, "parentbased_always_off": 0,
		"traceidratio": 0.25, "ParentBased_TraceIdRatio": 0.25} {
		rc := newReceiver(t)
		r := recorderWith(t, rc.URL, "OTEL_TRACES_SAMPLER="+sampler, "OTEL_TRACES_SAMPLER_ARG=0.25")
		for n := range rounds {
			w := telemetry.PodStart(strconv.Itoa(n))
			r.Phase(w, "phase", time.Now(), time.Now())
			r.Root(w, time.Now()).End()
			r.Volume("v", telemetry.Sampling{}).Begin(telemetry.OpRead, 1, 1).End(0)
		}
		closeNow(t, r)
		kept := map[string]float64{}
		for _, s := range rc.spans {
			kept[s.Name]++
			bySDK := sdktrace.TraceIDRatioBased(share).ShouldSample(sdktrace.SamplingParameters{
				ParentContext: t.Context(), TraceID: [16]byte(s.TraceId)})
			require.Equal(t, sdktrace.RecordAndSample, bySDK.Decision, sampler)
		}
		assert.InDelta(t, share, kept["fuse.read"]/rounds, 0.1, sampler)
		assert.InDelta(t, share, kept["pod.start"]/rounds, 0.1, sampler)
		assert.Equal(t, kept["pod.start"], kept["phase"], sampler)
	}
}

func TestInvalidSDKVariables(t *testing.T) {
	for _, variable := range []string{"OTEL_TRACES_SAMPLER=xray", "OTEL_TRACES_SAMPLER_ARG=10%", "OTEL_TRACES_SAMPLER_ARG=NaN",
		"OTEL_PROPAGATORS=b3", "OTEL_BSP_MAX_QUEUE_SIZE=-1", "OTEL_METRICS_EXPORTER=console", "OTEL_METRICS_EXPORTER=otlp"} {
		cfg, err := telemetry.FromList([]string{"OTEL_TRACES_SAMPLER=traceidratio", variable})
		name, value, _ := strings.Cut(variable, "=")
		assert.ErrorContains(t, err, name)
		assert.ErrorContains(t, err, value)
		assert.Nil(t, cfg.Metrics)
	}
}

func TestMetricsByOTLP(t *testing.T) {
	var got lockedBuffer
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var request metricspb.ExportMetricsServiceRequest
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, errors.Join(err, proto.Unmarshal(body, &request)))
		user, password, _ := r.BasicAuth()
		fmt.Fprintln(&got, user, password, r.RequestURI, &request)
		for _, m := range request.ResourceMetrics[0].ScopeMetrics[0].Metrics {
			for _, point := range m.GetHistogram().GetDataPoints() {
				for _, e := range point.Exemplars {
					fmt.Fprintf(&got, "trace ID of %d bytes", len(e.TraceId))
				}
			}
		}
	}))
	defer server.Close()
	endpoint := strings.Replace(server.URL, "//", "//u:secret@", 1) + "/a%2Fb?k=v"
	r := recorderWith(t, endpoint, "OTEL_METRICS_EXPORTER=otlp", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=file:/dev/null")
	r.Volume("the-volume", telemetry.Sampling{}).Begin(telemetry.OpRead, 1, 1).End(0)
	closeNow(t, r)
	assert.Regexp(t, `^u secret /a%2Fb/v1/metrics\?k=v .*service.name.*remora_fuse_request_duration_seconds.*the-volume`, got.String())
	assert.Contains(t, got.String(), "trace ID of 16 bytes")
}
