package controller

import (
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/bucketcheck"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/rewrap"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/standby"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/controller/snapshots"
	"github.com/remora-storage/remora/internal/cluster/internal/scrapeauth"
	"github.com/remora-storage/remora/internal/cluster/internal/scrapeauth/review"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

type metrics struct {
	registry *prometheus.Registry
	actions  *prometheus.CounterVec
	leader   prometheus.Gauge
	volumes  *prometheus.GaugeVec
	passes   prometheus.Histogram
	silent   prometheus.Gauge
	blocked  prometheus.Gauge

	misplaced *prometheus.GaugeVec
	moves     prometheus.Gauge
	refusals  prometheus.Counter

	snapshots snapshots.Metrics
	keys      rewrap.Metrics
	bucketUp  *prometheus.GaugeVec
	protected *prometheus.GaugeVec
	toMove    *prometheus.GaugeVec
	standbys  *standby.Metrics
	budgets   *budgetMetrics
}

// Metrics returns the registry of an idle controller, from which docs/reference/metrics.md is
// generated.
func Metrics() *prometheus.Registry { return newMetrics().withRuntime().registry }

// withRuntime adds the metrics of the Go runtime and of the process.
func (m metrics) withRuntime() metrics {
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func newMetrics() metrics {
	m := metrics{
		registry: prometheus.NewRegistry(),
		actions: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "remora_controller_actions_total",
			Help: "Controller actions, by verb, event reason and outcome: done, failed, or outdated " +
				"(the object changed first)."},
			[]string{"verb", "reason", "outcome"}),
		leader: prometheus.NewGauge(prometheus.GaugeOpts{Name: "remora_controller_leader",
			Help: "1 if this controller pod is the leader, otherwise 0."}),
		volumes: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_volumes",
			Help: "Volumes by state: pending, healthy, degraded (not all replicas in sync) or unavailable (no quorum, or blocked)."},
			[]string{"state"}),
		passes: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "remora_controller_pass_duration_seconds",
			Help:    "Time to read the cached state of the cluster and decide on actions. A failover takes two passes.",
			Buckets: []float64{.01, .05, .1, .2, .5, 1, 5}}),
		silent: prometheus.NewGauge(prometheus.GaugeOpts{Name: "remora_controller_silent_nodes",
			Help: "Registered nodes whose node plugin does not respond."}),
		blocked: prometheus.NewGauge(prometheus.GaugeOpts{Name: "remora_controller_blocked_volumes",
			Help: "Volumes whose writes make no progress in some pod, although a quorum is in sync."}),
		misplaced: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_misplaced_volumes",
			Help: "Volumes whose condition Placement is false, by its reason."}, []string{"reason"}),
		moves: prometheus.NewGauge(prometheus.GaugeOpts{Name: "remora_controller_moves",
			Help: "Moves of healthy replicas that are in progress."}),
		refusals: prometheus.NewCounter(prometheus.CounterOpts{Name: "remora_controller_refused_key_requests_total",
			Help: "Requests of nodes for the keys of volumes that they had no grant for."}),
	}
	m.registry.MustRegister(m.actions, m.leader, m.volumes, m.silent, m.blocked, m.passes, m.misplaced, m.moves, m.refusals)
	m.snapshots, m.keys, m.budgets = snapshots.NewMetrics(m.registry), rewrap.NewMetrics(m.registry), &budgetMetrics{}
	m.protected, m.toMove = bucketcheck.NewProtectionMetric(m.registry), bucketcheck.NewMoveMetric(m.registry)
	m.bucketUp, m.standbys = bucketcheck.NewMetric(m.registry), &standby.Metrics{}
	m.registry.MustRegister(m.budgets, m.standbys)
	return m
}

var (
	budgetBytes = prometheus.NewDesc("remora_controller_budget_bytes",
		"Limit on the total size of a namespace's volumes. Absent without a limit.", []string{"tenant"}, nil)
	budgetUsed = prometheus.NewDesc("remora_controller_budget_used_bytes",
		"Total size of the volumes of a namespace that has a budget.", []string{"tenant"}, nil)
)

// budgetMetrics is a prometheus.Collector for the budgets in the last pass.
type budgetMetrics struct{ state atomic.Pointer[claims.State] }

// Describe implements prometheus.Collector.
func (*budgetMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- budgetBytes; ch <- budgetUsed }

// Collect implements prometheus.Collector.
func (m *budgetMetrics) Collect(ch chan<- prometheus.Metric) {
	s := m.state.Load()
	if s == nil {
		return
	}
	for namespace, a := range s.Accounts() {
		if a.Limit > 0 {
			ch <- prometheus.MustNewConstMetric(budgetBytes, prometheus.GaugeValue, float64(a.Limit), namespace)
			ch <- prometheus.MustNewConstMetric(budgetUsed, prometheus.GaugeValue, float64(a.Used()), namespace)
		}
	}
}

func (m metrics) observe(s *rules.State, leads bool) {
	counts := map[string]float64{"pending": 0, "healthy": 0, "degraded": 0, "unavailable": 0}
	var blocked float64
	for _, o := range s.Volumes {
		switch conditions := o.Status.Conditions; {
		case len(conditions) == 0:
			counts["pending"]++
		case apimeta.IsStatusConditionFalse(conditions, v1alpha1.ConditionReady):
			counts["unavailable"]++
			if apimeta.FindStatusCondition(conditions, v1alpha1.ConditionReady).Reason == rules.ReasonBlocked {
				blocked++
			}
		case apimeta.IsStatusConditionFalse(conditions, v1alpha1.ConditionCopies):
			counts["degraded"]++
		default:
			counts["healthy"]++
		}
	}
	for state, n := range counts {
		m.volumes.WithLabelValues(state).Set(n)
	}
	m.observePlacement(s)
	var silent, leader float64
	for _, contact := range s.Contacts {
		if s.Nodes[health.ParseContact(contact.Name, nil).Node].Report == nil {
			silent++
		}
	}
	if leads {
		leader = 1
	}
	m.silent.Set(silent)
	m.blocked.Set(blocked)
	m.leader.Set(leader)
}

func (m metrics) observePlacement(s *rules.State) {
	moves, counts := 0.0, map[string]float64{rules.ReasonZoneShared: 0, rules.ReasonZoneUnknown: 0, rules.ReasonNotSelected: 0,
		rules.ReasonNotTagged: 0, rules.ReasonOvercommitted: 0, rules.ReasonPoolCordoned: 0}
	for _, o := range s.Volumes {
		if c := apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionPlacement); c != nil {
			if _, known := counts[c.Reason]; known {
				counts[c.Reason]++
			}
		}
		if volume.ActivityOf(o).Is(volume.Moving) {
			moves++
		}
	}
	for reason, n := range counts {
		m.misplaced.WithLabelValues(reason).Set(n)
	}
	m.moves.Set(moves)
}

func (c *controller) serveHTTP() (stop func(), err error) {
	if c.cfg.Listen == "" {
		return func() {}, nil
	}
	scrapes := scrapeauth.Config{Logger: c.cfg.Logger,
		Gatherer: func(*http.Request, bool) prometheus.Gatherer { return c.metrics.registry }}
	if !c.cfg.PublicMetrics {
		reviews, err := review.New(c.cfg.REST)
		if err != nil {
			return nil, err
		}
		scrapes.Review = reviews.MayScrape
	}
	l, err := net.Listen("tcp", c.cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.Handle("GET /metrics", scrapeauth.Handler(scrapes))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // Serve always returns an error
	return func() { _ = server.Close(); serving.Wait() }, nil
}
