// Package snapshots reconciles Snapshot and SnapshotSchedule objects for the controller.
//
// The source of truth is the inventory, a tenant's list of snapshot groups in the bucket. The
// objects only request snapshots and display them, so deleting an object, a namespace or Remora
// deletes no data. A Snapshot's phase tells the next controller where to
// resume. When idle, the package reads only the cache, and each bucket once a
// minute.
//
// The schedule of a VolumeClass has no object in a namespace. coverage.go describes how it creates
// Snapshots, and how each Volume gets its recovery point.
package snapshots

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Live      client.Client
	Cached    cache.Cache
	REST      *rest.Config
	Access    *access.Client
	State     func() *rules.State // the latest state of the cluster, read-only
	Record    func(context.Context, rules.Object, rules.Event)
	Metrics   Metrics
	Spans     *telemetry.Recorder
	Logger    *slog.Logger
	Schedules ScheduleLimits
}

// Metrics holds the snapshot metrics. The controller counts events separately.
type Metrics struct {
	lastSuccess *prometheus.GaugeVec
	held        prometheus.Histogram
	volumes     *volumeMetrics
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) Metrics {
	m := Metrics{
		lastSuccess: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "remora_controller_schedule_last_success_timestamp_seconds",
			Help: "Time of a SnapshotSchedule's newest stored snapshot, or the schedule's creation time if it has none. " +
				"Absent while the schedule is suspended."},
			[]string{"tenant", "schedule"}),
		held: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "remora_controller_snapshot_hold_seconds",
			Help:    "Longest time for which a snapshot of several volumes blocked their writes.",
			Buckets: []float64{.01, .03, .1, .3, 1, 3, 10}}),
		volumes: &volumeMetrics{},
	}
	r.MustRegister(m.lastSuccess, m.held, m.volumes)
	return m
}

// Reset drops the series that only the leader may report.
func (m Metrics) Reset() {
	m.lastSuccess.Reset()
	m.volumes.state.Store(nil)
}

const requestTimeout = 10 * time.Second

type runner struct {
	Config
	active  sync.Map                  // UID of a Snapshot that is being reconciled, to context.CancelCauseFunc
	taking  sync.Map                  // namespace to *semaphore.Weighted
	busy    sync.Map                  // ID of a volume that is being frozen, to the name of its Snapshot
	pruned  sync.Map                  // namespace/series to the time.Time of its last pruneIfFull
	led     atomic.Pointer[time.Time] // when this controller got its first State as the leader
	imports *loops.Trigger[location]
}

// location is a tenant's prefix in the bucket of a class.
type location struct{ namespace, class string }

// Tenant returns the namespace whose workers list the location.
func (l location) Tenant() string { return l.namespace }

func (r *runner) warn(ctx context.Context, o rules.Object, reason string, err error) {
	r.Record(ctx, o, rules.Event{Warning: true, Reason: reason, Message: rules.OneLine(err)})
}

// describe returns the span attributes that identify an object.
func describe(o metav1.Object) []attribute.KeyValue {
	return []attribute.KeyValue{semconv.K8SNamespaceName(o.GetNamespace()), telemetry.ObjectKey.String(o.GetName())}
}
