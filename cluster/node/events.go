package node

import (
	"context"
	"time"

	"github.com/remora-storage/remora/cluster/node/kube"
)

// Events are written off the path; one that says what was said a while ago is not written again.
const (
	maxEvents  = 256
	eventApart = 5 * time.Minute
)

// tell has an event written. It never waits: where the API server is slow or away, events are dropped and counted.
func (n *node) tell(id podID, warning bool, reason, message string) {
	n.event(kube.Event{Namespace: id.Namespace, Pod: id.Name, UID: id.UID, Warning: warning, Reason: reason, Message: message})
}

func (n *node) event(e kube.Event) {
	select {
	case n.events <- e:
	default:
		n.metrics.eventsDropped.Inc()
	}
}

// tellNow writes one itself: the process is about to end.
func (n *node) tellNow(ctx context.Context, id podID, reason, message string) {
	if err := n.cfg.API.Record(ctx, n.cfg.Node, kube.Event{Namespace: id.Namespace, Pod: id.Name, UID: id.UID, Warning: true, Reason: reason, Message: message}); err != nil {
		n.cfg.Logger.Warn("cannot write an event", "reason", reason, "pod", id.Name, "err", err)
	}
}

// tellAll writes events until ctx ends.
func (n *node) tellAll(ctx context.Context) {
	said := map[kube.Event]time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-n.events:
			for old, when := range said {
				if time.Since(when) > eventApart {
					delete(said, old)
				}
			}
			if _, again := said[e]; again {
				continue
			}
			if err := n.cfg.API.Record(ctx, n.cfg.Node, e); err != nil {
				n.metrics.eventsDropped.Inc()
				n.cfg.Logger.Warn("cannot write an event", "reason", e.Reason, "pod", e.Pod, "err", err)
				continue
			}
			said[e] = time.Now()
		}
	}
}
