package node

import (
	"context"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node/kube"
)

// Events are written off the path; one that says what was said a while ago is not written again.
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

// tell has an event written. It never waits: where the API server is slow or away, events are dropped and counted.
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

// tellNow writes one itself: the process is about to end.
func (r *eventRecorder) podWarningSync(ctx context.Context, id podID, reason, message string) {
	if err := r.cfg.API.Record(ctx, r.cfg.Node, kube.Event{Namespace: id.Namespace, Pod: id.Name, UID: id.UID, Warning: true, Reason: reason, Message: message}); err != nil {
		r.cfg.Logger.Warn("cannot record a Kubernetes event", "reason", reason, "pod", id.Name, "err", err)
	}
}

// tellAll writes events until ctx ends.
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

// tellVolume has an event of a Volume written.
func (r *eventRecorder) volumeEvent(o *v1alpha1.VolumeObject, reason, message string) {
	r.enqueue(kube.Event{Namespace: o.Namespace, Pod: o.Name, UID: string(o.UID), Volume: true, Warning: reason != "ReplicaDeleted", Reason: reason, Message: message})
}
