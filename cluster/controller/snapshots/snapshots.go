// Package snapshots reconciles Snapshot and SnapshotSchedule objects for the controller.
//
// The source of truth is the inventory, a tenant's list of snapshot groups in the bucket. The
// objects only request snapshots and display them, so deleting an object, a namespace or Remora
// deletes no data. Each object with pending work has one worker, and its phase tells the next
// controller where to resume. When idle, the package reads only the cache, and each bucket once a
// minute.
package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// Config holds the dependencies that the controller provides. All fields are required.
type Config struct {
	Live      client.Client
	Cached    client.Reader
	REST      *rest.Config
	Namespace string              // the namespace in which Remora is installed
	State     func() *rules.State // the latest State, read-only; nil until this controller is the leader
	Record    func(context.Context, rules.Object, rules.Event)
	Metrics   Metrics
	Spans     *telemetry.Recorder
	Logger    *slog.Logger
}

// Metrics holds the snapshot metrics. The controller counts events separately.
type Metrics struct {
	lastSuccess *prometheus.GaugeVec
	bucketUp    *prometheus.GaugeVec
	held        prometheus.Histogram
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) Metrics {
	m := Metrics{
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
	r.MustRegister(m.lastSuccess, m.bucketUp, m.held)
	return m
}

const (
	passEvery      = 500 * time.Millisecond
	retryAfter     = 10 * time.Second
	requestTimeout = 10 * time.Second
)

type runner struct {
	Config
	workers sync.WaitGroup
	busy    sync.Map // worker key to context.CancelCauseFunc
	listed  sync.Map // set of locations whose snapshots have been imported
	taking  sync.Map // namespace to *semaphore.Weighted
	pruned  sync.Map // schedule UID to the time.Time of its last pruneIfFull
	token   atomic.Pointer[string]
	checked bucketCheck
}

// location is a tenant's prefix in the bucket of a class.
type location struct{ namespace, class string }

// Run reconciles snapshots until ctx is canceled.
func Run(ctx context.Context, cfg Config) {
	r := &runner{Config: cfg}
	defer r.Metrics.lastSuccess.Reset()
	defer r.Metrics.bucketUp.Reset()
	defer r.workers.Wait()
	var failed error
	for pause(ctx, passEvery) {
		s := r.State()
		// Without any bucket, a failure caused by older manifests is harmless and is not retried.
		if s == nil || failed != nil && len(bucketsOf(s)) == 0 {
			continue
		}
		if failed = r.pass(ctx, s); failed != nil && ctx.Err() == nil {
			r.Logger.Warn("cannot list Snapshot resources; check the CRDs and RBAC rules", "err", failed)
			pause(ctx, retryAfter)
		}
	}
}

func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

var errSnapshotDeleted = errors.New("the snapshot was deleted")

func (r *runner) pass(ctx context.Context, s *rules.State) error {
	var all v1alpha1.List[v1alpha1.Snapshot]
	var schedules v1alpha1.List[v1alpha1.SnapshotSchedule]
	if err := cmp.Or(r.Cached.List(ctx, &all), r.Cached.List(ctx, &schedules)); err != nil {
		return err
	}
	wanted, bySchedule := map[any]bool{}, map[client.ObjectKey][]*v1alpha1.Snapshot{}
	for i := range all.Items {
		o := &all.Items[i]
		of := client.ObjectKey{Namespace: o.Namespace, Name: o.Labels[v1alpha1.LabelSchedule]}
		bySchedule[of] = append(bySchedule[of], o)
		wanted[o.UID] = !deleteRequested(o) || finished(o)
		if deleteRequested(o) || !finished(o) {
			r.start(ctx, o.UID, func(ctx context.Context) error { return r.advance(ctx, o) })
		}
	}
	r.Metrics.lastSuccess.Reset()
	for i := range schedules.Items {
		o := &schedules.Items[i]
		wanted[o.UID] = true
		if since := cmp.Or(o.Status.LastSuccessfulTime, o.CreationTimestamp); !o.Spec.Suspend {
			r.Metrics.lastSuccess.WithLabelValues(o.Namespace, o.Name).Set(float64(since.Unix()))
		}
		made := bySchedule[client.ObjectKeyFromObject(o)]
		r.start(ctx, o.UID, func(ctx context.Context) error { return r.followSchedule(ctx, o, made) })
	}
	for at := range locationsInUse(s) {
		wanted[at] = true
		if _, done := r.listed.Load(at); !done {
			r.start(ctx, at, func(ctx context.Context) error { return r.mirror(ctx, at) })
		}
	}
	r.releaseCold(ctx, s, wanted)
	wanted[health.BucketChecks] = true
	r.start(ctx, health.BucketChecks, func(ctx context.Context) error { return r.checkBuckets(ctx, s) })
	r.forgetAllBut(wanted)
	return nil
}

func (r *runner) forgetAllBut(wanted map[any]bool) {
	for key, cancel := range r.busy.Range {
		if !wanted[key] {
			cancel.(context.CancelCauseFunc)(errSnapshotDeleted)
		}
	}
	for at := range r.listed.Range {
		if !wanted[at] {
			r.listed.Delete(at)
		}
	}
}

// start runs work in the background, unless a worker for the same key is still running or is
// backing off after a failure.
func (r *runner) start(ctx context.Context, key any, work func(context.Context) error) {
	ctx, cancel := context.WithCancelCause(ctx)
	if _, busy := r.busy.LoadOrStore(key, cancel); busy {
		cancel(nil)
		return
	}
	r.workers.Go(func() {
		defer r.busy.Delete(key)
		defer cancel(nil)
		if err := client.IgnoreNotFound(work(ctx)); err != nil && !apierrors.IsConflict(err) && ctx.Err() == nil {
			r.Logger.Warn("snapshot task failed, retrying", "of", fmt.Sprint(key), "err", err)
			pause(ctx, retryAfter)
		}
	})
}

func (r *runner) warn(ctx context.Context, o rules.Object, reason string, err error) {
	r.Record(ctx, o, rules.Event{Warning: true, Reason: reason, Message: message(err)})
}

// message formats an error as one line that fits in an event.
func message(err error) string {
	return fmt.Sprintf("%.900s", strings.ReplaceAll(err.Error(), "\n", "; "))
}
