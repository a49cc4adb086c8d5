//go:build kube

package kube

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
)

// tracing is an OpenTelemetry Collector on the cluster's bridge. It forwards spans to a Jaeger, and
// logs metrics.
type tracing struct {
	t                       *testing.T
	grpc, http, jaeger, log string
}

func freeAddress(t *testing.T, host string) (address, port string) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	require.NoError(t, err)
	defer l.Close()
	return l.Addr().String(), strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
}

func startTracing(t *testing.T) *tracing {
	collector, err := binaries.Collector(t.Context(), os.Stderr)
	require.NoError(t, err)
	_, err = binaries.TraceStore(t.Context(), os.Stderr)
	require.NoError(t, err)
	jaeger, pages := freeAddress(t, "127.0.0.1")
	intake, otlp := freeAddress(t, "127.0.0.1")
	c := &tracing{t: t, jaeger: jaeger, log: filepath.Join(t.TempDir(), "collector.log")}
	c.grpc, _ = freeAddress(t, here.bridgeAddress())
	c.http, _ = freeAddress(t, here.bridgeAddress())
	log, err := os.Create(c.log)
	require.NoError(t, err)
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), filepath.Join(here.root, "hack/scripts/with-jaeger"), pages, otlp, collector,
		fmt.Sprintf(`--config=yaml:
receivers: {otlp: {protocols: {grpc: {endpoint: %q}, http: {endpoint: %q}}}}
exporters: {otlp_http: {endpoint: "http://%s"}, debug: {verbosity: normal}}
service:
  telemetry: {metrics: {level: none}}
  pipelines:
    traces: {receivers: [otlp], exporters: [otlp_http]}
    metrics: {receivers: [otlp], exporters: [debug]}`, c.grpc, c.http, intake))
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	c.awaitLog("Everything is ready")
	return c
}

func (c *tracing) awaitLog(text string) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		log, _ := os.ReadFile(c.log)
		assert.True(t, bytes.Contains(log, []byte(text)), "no %q in the collector's log:\n%s", text, tail(string(log), 10))
	}, 2*time.Minute, 200*time.Millisecond)
}

// jaegerTrace is a trace as Jaeger's query API returns it.
type jaegerTrace struct {
	Spans     []jaegerSpan
	Processes map[string]struct{ ServiceName string }
}

type jaegerSpan struct {
	SpanID, OperationName, ProcessID string
	StartTime, Duration              int64 // microseconds
	References                       []struct{ RefType, SpanID string }
}

// tree prints the descendants of a span, with their offset and duration in seconds. Spans that are
// not connected to the root do not appear.
func (j jaegerTrace) tree(parent, indent string) (text string) {
	for _, s := range j.Spans {
		of := ""
		for _, ref := range s.References {
			if ref.RefType == "CHILD_OF" {
				of = ref.SpanID
			}
		}
		if of == parent {
			text += fmt.Sprintf("%6.2f %6.2f  %s%s %s\n", float64(s.StartTime-j.Spans[0].StartTime)/1e6, float64(s.Duration)/1e6,
				indent, s.OperationName, j.Processes[s.ProcessID].ServiceName) + j.tree(s.SpanID, indent+"  ")
		}
	}
	return text
}

// requireTrace searches Jaeger for the only trace of a namespace with the given root span, and waits
// until it has the wanted spans of each component.
func (c *tracing) requireTrace(namespace, root string, want map[string][]string) {
	c.t.Helper()
	query := url.Values{"service": {"remora-controller"}, "operation": {root}, "tag": {"k8s.namespace.name:" + namespace}}
	if root == "rebuild" { // scaling to three replicas starts two
		query.Set("limit", "1")
	}
	assert.EventuallyWithT(c.t, func(t *assert.CollectT) {
		response, err := http.Get("http://" + c.jaeger + "/api/traces?" + query.Encode())
		require.NoError(t, err)
		defer response.Body.Close()
		var found struct{ Data []jaegerTrace }
		require.NoError(t, json.NewDecoder(response.Body).Decode(&found))
		require.Len(t, found.Data, 1)
		slices.SortFunc(found.Data[0].Spans, func(a, b jaegerSpan) int { return cmp.Compare(a.StartTime, b.StartTime) })
		tree := found.Data[0].tree("", "")
		for component, spans := range want {
			for _, span := range spans {
				require.Contains(t, tree, " "+span+" remora-"+component+"\n")
			}
		}
		c.t.Log("\n" + tree)
	}, 45*time.Second, time.Second, root)
}
