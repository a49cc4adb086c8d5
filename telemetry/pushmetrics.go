package telemetry

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	bridge "go.opentelemetry.io/contrib/bridges/prometheus"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/credentials"
)

// pushMetrics periodically exports the metrics of a Prometheus registry to cfg.Metrics. The SDK
// reads the interval, headers and compression from the environment.
func pushMetrics(cfg Config, from prometheus.Gatherer) (stop func(context.Context) error) {
	exporter := &metricExporter{cfg: *cfg.Metrics, log: cfg.Logger.With("endpoint", endpointForLog(cfg.Metrics.Endpoint))}
	reader := sdkmetric.NewPeriodicReader(exporter, sdkmetric.WithProducer(bridge.NewMetricProducer(bridge.WithGatherer(from))))
	return sdkmetric.NewMeterProvider(sdkmetric.WithResource(newResource(cfg)), sdkmetric.WithReader(reader)).Shutdown
}

func newMetricClient(cfg Config) (sdkmetric.Exporter, error) {
	t, err := cfg.target()
	var secure *tls.Config
	if err == nil && t.secure() {
		secure, err = clientTLS(cfg)
	}
	if err != nil {
		return nil, err
	}
	if t.protocol == ProtocolGRPC {
		security := otlpmetricgrpc.WithInsecure()
		if secure != nil {
			security = otlpmetricgrpc.WithTLSCredentials(credentials.NewTLS(secure))
		}
		return otlpmetricgrpc.New(context.Background(), otlpmetricgrpc.WithEndpoint(t.hostPort()), security)
	}
	if !cfg.AsIs {
		t.setSignal("metrics")
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: 90 * time.Second,
		TLSClientConfig: secure, ForceAttemptHTTP2: true}
	client := &http.Client{Transport: fixedURL{t.url, transport}, Timeout: cfg.withDefaults().Timeout}
	return otlpmetrichttp.New(context.Background(), otlpmetrichttp.WithEndpointURL(t.url.String()),
		otlpmetrichttp.WithHTTPClient(client), otlpmetrichttp.WithTLSClientConfig(secure))
}

// fixedURL sends every request to one URL. The OTLP client would drop its query and credentials.
type fixedURL struct {
	url  *url.URL
	next http.RoundTripper
}

func (t fixedURL) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.URL = t.url
	if user := t.url.User; user != nil && request.Header.Get("Authorization") == "" {
		password, _ := user.Password()
		request.SetBasicAuth(user.Username(), password)
	}
	return t.next.RoundTrip(request)
}

// metricExporter creates a new client after each failure, which reloads the certificates. It logs the start
// and the end of an outage, instead of every failure. The periodic reader does not call it concurrently.
type metricExporter struct {
	cfg     Config
	log     *slog.Logger
	client  sdkmetric.Exporter // nil until the next export
	failing bool
}

func (*metricExporter) Temporality(k sdkmetric.InstrumentKind) metricdata.Temporality {
	return sdkmetric.DefaultTemporalitySelector(k)
}

func (*metricExporter) Aggregation(k sdkmetric.InstrumentKind) sdkmetric.Aggregation {
	return sdkmetric.DefaultAggregationSelector(k)
}

func (*metricExporter) ForceFlush(context.Context) error { return nil }

func (e *metricExporter) Shutdown(ctx context.Context) error {
	client := e.client
	if e.client = nil; client == nil {
		return nil
	}
	return client.Shutdown(ctx)
}

func (e *metricExporter) send(ctx context.Context, metrics *metricdata.ResourceMetrics) error {
	if e.client == nil {
		client, err := newMetricClient(e.cfg)
		if err != nil {
			return err
		}
		e.client = client
	}
	err := e.client.Export(ctx, metrics)
	if err != nil {
		_ = e.Shutdown(ctx) // the error of the export is the cause
	}
	return err
}

func (e *metricExporter) Export(ctx context.Context, metrics *metricdata.ResourceMetrics) error {
	decodeExemplars(metrics)
	err, wasFailing := e.send(ctx, metrics), e.failing
	switch e.failing = err != nil; {
	case e.failing == wasFailing:
	case err != nil:
		e.log.Warn("metric export failed, retrying", "fix", "check that the OTLP receiver has a metrics pipeline, and "+
			"that the port matches the protocol (usually http://HOST:4318 or grpc://HOST:4317)", "err", err)
	default:
		e.log.Info("metric export recovered")
	}
	return nil
}

// decodeExemplars converts trace IDs to bytes. The Prometheus bridge leaves them as hexadecimal text,
// for which a collector rejects the whole export.
func decodeExemplars(metrics *metricdata.ResourceMetrics) {
	for _, scope := range metrics.ScopeMetrics {
		for _, m := range scope.Metrics {
			histogram, _ := m.Data.(metricdata.Histogram[float64])
			for _, point := range histogram.DataPoints {
				for i, e := range point.Exemplars {
					if id, err := trace.TraceIDFromHex(string(e.TraceID)); err == nil {
						point.Exemplars[i].TraceID = id[:]
					}
				}
			}
		}
	}
}
