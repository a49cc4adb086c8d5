package keeper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/remora-storage/remora/internal/cluster/internal/scrapeauth"
)

type metrics struct {
	registry    *prometheus.Registry
	connections *prometheus.CounterVec
	relayed     *prometheus.CounterVec
	restarts    prometheus.Counter
}

// Metrics returns the keeper's own metrics, from which docs/reference/metrics.md is generated.
func Metrics() *prometheus.Registry { return newMetrics().registry }

func newMetrics() metrics {
	m := metrics{
		registry: prometheus.NewRegistry(),
		connections: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_keeper_connections_total",
			Help: "Connections to the peer port, by outcome: handed_over, no_hello (no TLS ClientHello), " +
				"echoed (a node has tested its link), unknown_tenant or process_away " +
				"(the tenant's process or the bucket relay is unavailable)."}, []string{"outcome"}),
		relayed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_keeper_bucket_requests_total",
			Help: "Requests relayed to a bucket. The outcomes exists, changed and not_found are not errors."},
			[]string{"tenant", "outcome"}),
		restarts: prometheus.NewCounter(prometheus.CounterOpts{Name: "remora_keeper_restarts_total",
			Help: "Tenant processes that exited unexpectedly and were restarted."}),
	}
	m.registry.MustRegister(m.connections, m.restarts, m.relayed,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// serveHTTP serves /healthz and /metrics until the listener is closed. A keeper that is waiting for
// the node's lock reports healthy, because Kubernetes stops the previous keeper only then.
func (k *keeper) serveHTTP(l net.Listener) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	cfg := scrapeauth.Config{Gatherer: k.gatherer, Logger: k.cfg.Logger}
	if !k.cfg.PublicMetrics {
		cfg.Review = k.mayScrape
	}
	mux.Handle("GET /metrics", scrapeauth.Handler(cfg))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	defer server.Close()
	_ = server.Serve(l) // Serve always returns an error
}

func (k *keeper) gatherer(r *http.Request, withTenants bool) prometheus.Gatherer {
	all := prometheus.Gatherers{k.metrics.registry}
	for _, t := range k.all() {
		if withTenants {
			all = append(all, prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return t.gather(r.Context()) }))
		}
	}
	return all
}

func (k *keeper) mayScrape(ctx context.Context, token string) (bool, error) {
	plugin := k.plugin.Load()
	if plugin == nil {
		return false, errors.New("the keeper is still starting")
	}
	return plugin.MayScrape(ctx, token)
}

// gather returns the metrics of a tenant's process, with a tenant label added.
func (t *tenant) gather(ctx context.Context) ([]*dto.MetricFamily, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	text, err := t.request(ctx, scrapeMetrics)
	if err != nil {
		return nil, err
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	for _, family := range families {
		for _, m := range family.Metric {
			m.Label = append(m.Label, &dto.LabelPair{Name: new("tenant"), Value: &t.name})
		}
	}
	return slices.Collect(maps.Values(families)), err
}
