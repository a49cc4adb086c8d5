package server

import (
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/dir"
)

type metrics struct {
	requests   *prometheus.CounterVec
	size, free prometheus.GaugeFunc
}

// Metrics returns empty instances of this package's collectors, from which
// docs/reference/metrics.md is generated.
func Metrics() []prometheus.Collector { return newMetrics(nil).collectors() }

func newMetrics(store *dir.Store) metrics {
	usage := func() (size, free uint64) {
		if store != nil {
			size, free, _ = store.Usage() // zero if the volume is unavailable
		}
		return size, free
	}
	return metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_local_bucket_requests_total",
			Help: "Authenticated requests to the local bucket, by HTTP method and by result: ok or an S3 error code."},
			[]string{"method", "result"}),
		size: prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "remora_local_bucket_size_bytes",
			Help: "Size of the local bucket's volume."}, func() float64 { size, _ := usage(); return float64(size) }),
		free: prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "remora_local_bucket_free_bytes",
			Help: "Free space on the local bucket's volume."}, func() float64 { _, free := usage(); return float64(free) }),
	}
}

func (m metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.requests, m.size, m.free}
}

// observer returns a Handler.Observe that counts and traces requests, and logs the server's own failures.
func (m metrics) observer(spans *telemetry.Recorder, log *slog.Logger) func(*http.Request) func(error) {
	return func(r *http.Request) func(error) {
		_, span := spans.Start(r.Context(), "bucket.serve", trace.WithSpanKind(trace.SpanKindServer),
			trace.WithAttributes(attribute.String("http.request.method", r.Method)))
		return func(err error) {
			result, failure := "ok", error(nil)
			if err != nil {
				response := asRefusal(err)
				if result = response.Code; response.status >= http.StatusInternalServerError && r.Context().Err() == nil {
					failure = err
					log.Warn("request failed", "method", r.Method, "err", err)
				}
			}
			m.requests.WithLabelValues(r.Method, result).Inc()
			telemetry.End(span, failure)
		}
	}
}
