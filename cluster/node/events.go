package node

import (
	"context"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/kube"
)

// Up to maxEvents events are queued. An event that is identical to one recorded within
// eventDedupWindow is skipped.
const (
	maxEvents        = 256
	eventDedupWindow = 5 * time.Minute
)

// eventRecorder writes Kubernetes events in the background.
type eventRecorder struct {
	cfg     *Config
	metrics *metrics
	queue   chan kube.Event
}

// podEvent queues an event for a pod. It never blocks: if the API server is slow or unavailable,
// events are dropped and counted.
func (r *eventRecorder) podEvent(id podID, warning bool, reason, message string) {
	r.enqueue(kube.Event{Namespace: id.Namespace, Pod: id.Name, UID: id.UID, Warning: warning, Reason: reason, Message: message})
}

func (r *eventRecorder) enqueue(e kube.Event) {
	select {
	case r.queue <- e:
	default:
		r.metrics.eventsDropped.Inc()
	}
}

// podWarningSync records a warning synchronously, for use when the process is about to exit.
func (r *eventRecorder) podWarningSync(ctx context.Context, id podID, reason, message string) {
	if err := r.cfg.API.Record(ctx, r.cfg.Node, kube.Event{Namespace: id.Namespace, Pod: id.Name, UID: id.UID, Warning: true, Reason: reason, Message: message}); err != nil {
		r.cfg.Logger.Warn("cannot record a Kubernetes event", "reason", reason, "pod", id.Name, "err", err)
	}
}

// run records queued events until ctx is canceled.
func (r *eventRecorder) run(ctx context.Context) {
	recorded := map[kube.Event]time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-r.queue:
			for old, when := range recorded {
				if time.Since(when) > eventDedupWindow {
					delete(recorded, old)
				}
			}
			if _, duplicate := recorded[e]; duplicate {
				continue
			}
			if err := r.cfg.API.Record(ctx, r.cfg.Node, e); err != nil {
				r.metrics.eventsDropped.Inc()
				r.cfg.Logger.Warn("cannot record a Kubernetes event", "reason", e.Reason, "pod", e.Pod, "err", err)
				continue
			}
			recorded[e] = time.Now()
		}
	}
}

// volumeEvent queues an event for a Volume.
func (r *eventRecorder) volumeEvent(o *v1alpha1.VolumeObject, reason, message string) {
	r.enqueue(kube.Event{Namespace: o.Namespace, Pod: o.Name, UID: string(o.UID), Volume: true, Warning: reason != "ReplicaDeleted", Reason: reason, Message: message})
}
