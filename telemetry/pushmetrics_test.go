package telemetry

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/resource"
)

func TestMetricExportReloadsItsCertificate(t *testing.T) {
	var received atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { received.Add(1) }))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	cfg, err := FromList([]string{"OTEL_METRICS_EXPORTER=otlp", otlpPrefix + "ENDPOINT=" + server.URL, otlpPrefix + "CERTIFICATE=" + file})
	require.NoError(t, err)
	e := &metricExporter{cfg: *cfg.Metrics, log: slog.New(slog.DiscardHandler)}
	export := func(certificate []byte) {
		require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600))
		require.NoError(t, e.Export(t.Context(), &metricdata.ResourceMetrics{Resource: resource.Empty()}))
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	other, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	require.NoError(t, err)
	export(other)
	require.True(t, e.failing)
	export(server.Certificate().Raw)
	require.EqualValues(t, 1, received.Load())
	require.NoError(t, e.Shutdown(t.Context()))
}
