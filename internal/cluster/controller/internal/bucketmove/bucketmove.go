// Package bucketmove moves VolumeClasses to another bucket after a change of spec.bucket.url.
//
// A class uses exactly one bucket, the one in status.bucket, and that bucket has all of its data:
//
//  1. The new bucket is checked. Classes that change between the same two buckets move together.
//  2. The objects are copied and verified, while the classes keep using the previous bucket.
//  3. status.bucket.paused is set, and every keeper confirms that it has stopped writing.
//  4. The remaining objects, the catalogs and the inventories are copied.
//  5. One update of each class's status ends the pause, and names the new bucket.
//
// After a failure, the pause ends and the move is retried. The previous bucket is never changed.
package bucketmove

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/workers"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/move"
)

const (
	pollEvery                = 2 * time.Second // reads only the State, unless an attempt is due
	firstRetry, longestRetry = 4 * time.Second, time.Minute
)

// Config holds the dependencies that the controller provides.
type Config struct {
	Live   client.Client
	Access *access.Client
	State  func() *rules.State // the latest state of the cluster, read-only
	Record func(ctx context.Context, class string, e rules.Event)
	Spans  *telemetry.Recorder
}

// Mover runs the moves. It is safe for concurrent use.
type Mover struct {
	cfg  Config
	jobs sync.Map // class name to its latest *job
}

// source is the URL of a bucket that classes are leaving. Its moves run one at a time.
type source string

// plan is a set of classes that leave one bucket for the same other one.
type plan struct {
	classes  []string // sorted
	from, to v1alpha1.BucketSpec
	// confirmed means that the administrator has asked for a switch without a copy.
	confirmed bool
}

func (p plan) equal(other plan) bool {
	return slices.Equal(p.classes, other.classes) && p.from == other.from && p.to == other.to && p.confirmed == other.confirmed
}

// job is the state of a plan across its attempts. Only the atomic fields are shared.
type job struct {
	plan
	Config
	tenants       map[string]*move.Move
	next          time.Time // when the next attempt is due
	delay         time.Duration
	copied, total atomic.Int64
	problem       atomic.Pointer[string]
	cancel        context.CancelCauseFunc // of the current attempt
}

// AddLoop adds the loop that moves classes.
func AddLoop(set *loops.Set, cfg Config) *Mover {
	m := &Mover{cfg: cfg}
	loops.NewTrigger(set, sources).Poll("bucket-move", loops.FewWorkers, pollEvery, m.reconcile)
	return m
}

func sources(s *rules.State) map[source]bool {
	all := map[source]bool{}
	for _, b := range s.Buckets {
		if b.Leaving() {
			all[source(b.Status.URL)] = true
		}
	}
	return all
}

// plansOf returns the moves away from a bucket.
func plansOf(s *rules.State, from source) (all []plan) {
	for _, name := range slices.Sorted(maps.Keys(s.Buckets)) {
		b := s.Buckets[name]
		if !b.Leaving() || b.Status.URL != string(from) {
			continue
		}
		confirmed := b.Status.Confirmed(b.Wanted, b.MovedTo)
		i := slices.IndexFunc(all, func(p plan) bool { return p.to.URL == b.Wanted.URL && p.confirmed == confirmed })
		if i < 0 {
			i, all = len(all), append(all, plan{from: b.InUse(), to: b.Wanted, confirmed: confirmed})
		}
		all[i].classes = append(all[i].classes, name)
	}
	return all
}

// Progress returns the state of a class's move to the bucket at url.
func (m *Mover) Progress(class, url string) v1alpha1.BucketMove {
	progress := v1alpha1.BucketMove{To: url}
	if j := m.jobOf(class); j != nil && j.to.URL == url {
		progress.CopiedBytes = j.copied.Load()
		progress.TotalBytes = max(j.total.Load(), progress.CopiedBytes)
		if problem := j.problem.Load(); problem != nil {
			progress.Problem = *problem
		}
	}
	return progress
}

func (m *Mover) jobOf(class string) *job {
	stored, _ := m.jobs.Load(class)
	j, _ := stored.(*job)
	return j
}

func (m *Mover) reconcile(ctx context.Context, from source) error {
	defer workers.SuspendDeadline(ctx)() // each request has a timeout
	for _, p := range plansOf(m.cfg.State(), from) {
		j := m.jobOf(p.classes[0])
		// Objects that an idle job has verified may be gone, as after a return to the previous bucket.
		if j == nil || !j.equal(p) || time.Since(j.next) > longestRetry {
			j = &job{plan: p, Config: m.cfg, tenants: map[string]*move.Move{}}
			for _, class := range p.classes {
				m.jobs.Store(class, j)
			}
		}
		if !time.Now().Before(j.next) && j.attempt(ctx) {
			for _, class := range p.classes {
				m.jobs.Delete(class)
			}
		}
	}
	return ctx.Err()
}

var errOutdated = errors.New("the bucket settings of the class have changed")

// attempt runs the job once, and reports whether it has ended.
func (j *job) attempt(ctx context.Context) (ended bool) {
	ctx, span := j.Spans.Start(ctx, "controller.bucketmove", trace.WithAttributes(telemetry.ObjectKey.String(j.classes[0])))
	running, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	j.cancel = cancel
	err := j.run(running)
	if cause := context.Cause(running); err != nil && cause != nil {
		err = cause
	}
	if err != nil {
		err = errors.Join(err, j.resume(ctx))
	}
	telemetry.End(span, err)
	if err == nil || errors.Is(err, errOutdated) || ctx.Err() != nil {
		return true
	}
	j.delay = min(max(2*j.delay, firstRetry), longestRetry)
	j.next = time.Now().Add(j.delay)
	if j.problem.Swap(new(rules.OneLine(err))) == nil {
		j.record(ctx, rules.Event{Warning: true, Reason: "BucketMoveFailed",
			Message: fmt.Sprintf("backups still go to %s, because the move to %s has failed: %s", j.from.URL, j.to.URL, rules.OneLine(err))})
	}
	return false
}

// progress counts a copied object, and ends an attempt that is no longer wanted.
func (j *job) progress(bytes int64) {
	j.copied.Add(bytes)
	j.problem.Store(nil)
	if !slices.ContainsFunc(plansOf(j.State(), source(j.from.URL)), j.equal) {
		j.cancel(errOutdated)
	}
}

func (j *job) record(ctx context.Context, e rules.Event) {
	for _, class := range j.classes {
		j.Record(ctx, class, e)
	}
}
