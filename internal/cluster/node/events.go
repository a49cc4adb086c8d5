package node

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
)

// Up to maxEvents events are queued. An event that is identical to one queued within
// eventDedupWindow is skipped. A sidecar chooses the text of some events, so each object gets at most
// eventBurst events with the same reason, and then one per eventInterval.
const (
	maxEvents        = 256
	eventDedupWindow = 5 * time.Minute
	eventBurst       = 25
	eventInterval    = time.Minute
)

// eventRecorder writes Kubernetes events in the background.
type eventRecorder struct {
	cfg     *Config
	metrics *metrics
	queue   chan kube.Event

	mu     sync.Mutex
	queued map[kube.Event]time.Time
	limits map[kube.Event]*rate.Limiter // keyed by events without their messages
}

func newEventRecorder(cfg *Config, m *metrics) *eventRecorder {
	return &eventRecorder{cfg: cfg, metrics: m, queue: make(chan kube.Event, maxEvents),
		queued: map[kube.Event]time.Time{}, limits: map[kube.Event]*rate.Limiter{}}
}

// podEvent queues an event for a pod. It never blocks: if the API server is slow or unavailable,
// events are dropped and counted.
func (r *eventRecorder) podEvent(id podID, warning bool, reason, message string) {
	r.enqueue(kube.Event{Namespace: id.Namespace, Pod: id.Name, UID: id.UID, Warning: warning, Reason: reason, Message: message})
}

func (r *eventRecorder) enqueue(e kube.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if when, queued := r.queued[e]; queued && time.Since(when) <= eventDedupWindow {
		return
	}
	source := e
	source.Message, source.Related = "", ""
	if r.limits[source] == nil {
		r.limits[source] = rate.NewLimiter(rate.Every(eventInterval), eventBurst)
	}
	if !r.limits[source].Allow() {
		r.metrics.eventsLimited.Inc()
		return
	}
	select {
	case r.queue <- e:
		r.queued[e] = time.Now()
	default:
		r.metrics.eventsDropped.Inc()
	}
}

// recorded forgets the entries that have expired, and an event that could not be written, so that
// the event can be queued again.
func (r *eventRecorder) recorded(e kube.Event, failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if failed {
		delete(r.queued, e)
	}
	maps.DeleteFunc(r.queued, func(_ kube.Event, when time.Time) bool { return time.Since(when) > eventDedupWindow })
	maps.DeleteFunc(r.limits, func(_ kube.Event, l *rate.Limiter) bool { return l.Tokens() >= eventBurst })
}

// podWarningSync records a warning synchronously, for use when the process is about to exit.
func (r *eventRecorder) podWarningSync(ctx context.Context, id podID, reason, message string) {
	if err := r.cfg.API.Record(ctx, r.cfg.Node, kube.Event{Namespace: id.Namespace, Pod: id.Name, UID: id.UID, Warning: true, Reason: reason, Message: message}); err != nil {
		r.cfg.Logger.Warn("cannot record a Kubernetes event", "reason", reason, "pod", id.Name, "err", err)
	}
}

// run records queued events until ctx is canceled.
func (r *eventRecorder) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-r.queue:
			err := r.record(ctx, e)
			if r.recorded(e, err != nil); err != nil {
				r.metrics.eventsDropped.Inc()
				r.cfg.Logger.Warn("cannot record a Kubernetes event", "reason", e.Reason, "pod", e.Pod, "err", err)
			}
		}
	}
}

// record writes an event, and retries after a timeout. The events of a partition are reported when it
// ends, while the connection to the API server may still be unusable.
func (r *eventRecorder) record(ctx context.Context, e kube.Event) error {
	const attempts = 5
	for attempt := 1; ; attempt++ {
		err := r.cfg.API.Record(ctx, r.cfg.Node, e)
		if attempt == attempts || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
}

// volumeEvent queues an event for a Volume.
func (r *eventRecorder) volumeEvent(o *v1alpha1.VolumeObject, reason, message string) {
	r.enqueue(kube.Event{Namespace: o.Namespace, Pod: o.Name, UID: string(o.UID), Volume: true, Warning: reason != "ReplicaDeleted", Reason: reason, Message: message})
}
