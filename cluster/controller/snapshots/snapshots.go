// Package snapshots reconciles Snapshot and SnapshotSchedule objects for the controller.
//
// The source of truth is the inventory, a tenant's list of snapshot groups in the bucket. The
// objects only request snapshots and display them, so deleting an object, a namespace or Remora
// deletes no data. A Snapshot's phase tells the next controller where to
// resume. When idle, the package reads only the cache, and each bucket once a
// minute.
package snapshots

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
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

	"github.com/remora-storage/remora/cluster/controller/internal/standby"
	"github.com/remora-storage/remora/cluster/controller/internal/workers"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket"
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Live      client.Client
	Cached    cache.Cache
	REST      *rest.Config
	Namespace string // the namespace in which Remora is installed
	// States delivers the result of each pass, read-only, once this controller is the leader.
	States    <-chan *rules.State
	Record    func(context.Context, rules.Object, rules.Event)
	Metrics   Metrics
	Spans     *telemetry.Recorder
	Logger    *slog.Logger
	Keys      *volumekey.Service // nil without a key service
	Schedules ScheduleLimits
	Connections
}

// Connections replaces the ways in which the reconcilers reach other processes and get their turns.
// In a cluster, all fields are nil.
type Connections struct {
	// OpenBucket returns a namespace's part of the bucket of a class, given as a volume.BucketRef. Nil
	// means that requests go through a keeper.
	OpenBucket func(namespace, class string) *bucket.Bucket
	// CallSidecar sends a request to the process that serves a volume on a node. Nil means that it goes
	// through the node plugin.
	CallSidecar func(ctx context.Context, node, namespace string, r snapshotapi.Request) (snapshotapi.Reply, error)
	// Schedule receives the tasks that are due. Nil means that pools of workers run them.
	Schedule workers.Scheduler
}

// Metrics holds the snapshot metrics. The controller counts events separately.
type Metrics struct {
	lastSuccess *prometheus.GaugeVec
	bucketUp    *prometheus.GaugeVec
	held        prometheus.Histogram
	standby     *standby.Metrics
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) Metrics {
	m := Metrics{
		standby: &standby.Metrics{},
		lastSuccess: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "remora_controller_schedule_last_success_timestamp_seconds",
			Help: "Time of a SnapshotSchedule's newest stored snapshot, or the schedule's creation time if it has none."},
			[]string{"tenant", "schedule"}),
		bucketUp: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "remora_controller_bucket_up",
			Help: "1 if the bucket of a VolumeClass passed its last check, otherwise 0."}, []string{"class"}),
		held: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "remora_controller_snapshot_hold_seconds",
			Help:    "Longest time for which a snapshot of several volumes blocked their writes.",
			Buckets: []float64{.01, .03, .1, .3, 1, 3, 10}}),
	}
	r.MustRegister(m.lastSuccess, m.bucketUp, m.held, m.standby)
	return m
}

const requestTimeout = 10 * time.Second

type runner struct {
	Config
	state   atomic.Pointer[rules.State]
	active  sync.Map // UID of a Snapshot that is being reconciled, to context.CancelCauseFunc
	taking  sync.Map // namespace to *semaphore.Weighted
	pruned  sync.Map // schedule UID to the time.Time of its last pruneIfFull
	token   atomic.Pointer[string]
	memory  *readbudget.Budget
	imports *stateSource[location]
}

// State returns the latest state of the cluster.
func (r *runner) State() *rules.State { return r.state.Load() }

// location is a tenant's prefix in the bucket of a class.
type location struct{ namespace, class string }

func (r *runner) warn(ctx context.Context, o rules.Object, reason string, err error) {
	r.Record(ctx, o, rules.Event{Warning: true, Reason: reason, Message: message(err)})
}

// message formats an error as one line that fits in an event.
func message(err error) string {
	return fmt.Sprintf("%.900s", strings.ReplaceAll(err.Error(), "\n", "; "))
}

// describe returns the span attributes that identify an object.
func describe(o metav1.Object) []attribute.KeyValue {
	return []attribute.KeyValue{semconv.K8SNamespaceName(o.GetNamespace()), telemetry.ObjectKey.String(o.GetName())}
}
