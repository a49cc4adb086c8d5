package workflows

import (
	"cmp"
	"time"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
)

// target is a node that should have a replica of a volume.
type target struct{ volumeID, node string }

// rebuild follows a new replica until it votes.
type rebuild struct {
	attrs                          []attribute.KeyValue
	replica                        string // empty until the node has created it
	assigned, joined, filled, seen time.Time
	votes                          bool
}

func (ob *Observer) followRebuilds(to *telemetry.Recorder, s *rules.State, actions []rules.Action) {
	for _, o := range s.Volumes {
		ob.followVolume(o, rules.Event{}, s.Now)
	}
	for _, a := range actions {
		if o, ok := a.Object.(*v1alpha1.VolumeObject); ok && a.Verb == rules.Update {
			ob.followVolume(o, a.Event, s.Now)
		}
	}
	for at, r := range ob.rebuilds {
		if r.votes || !r.seen.Equal(s.Now) {
			r.record(to, s.Now)
			delete(ob.rebuilds, at)
		}
	}
}

// followVolume takes a current or planned version of a Volume. why explains its new nodes.
func (ob *Observer) followVolume(o *v1alpha1.VolumeObject, why rules.Event, now time.Time) {
	for _, node := range o.Status.Nodes {
		var newest v1alpha1.Member
		for _, m := range o.Status.Members {
			if m.Node == node && !m.Lost {
				newest = m
			}
		}
		r := ob.rebuilds[target{o.ID(), node}]
		if r == nil {
			if newest.Votes() || o.Status.Phase != v1alpha1.VolumeReady {
				continue
			}
			r = &rebuild{assigned: now, attrs: append(explain(why),
				semconv.K8SNamespaceName(o.Namespace), telemetry.VolumeKey.String(o.Name), semconv.K8SNodeName(node))}
			ob.rebuilds[target{o.ID(), node}] = r
		}
		if r.seen, r.votes = now, newest.Votes(); newest.Replica != "" && newest.Replica != r.replica {
			r.replica, r.joined, r.filled = newest.Replica, now, time.Time{}
		}
		if newest.Filled {
			r.filled = cmp.Or(r.filled, now)
		}
	}
}

func (r *rebuild) record(to *telemetry.Recorder, now time.Time) {
	if r.replica == "" {
		return
	}
	w, err := telemetry.Rebuild(r.replica), errUnfinished
	if r.votes {
		err = nil
	}
	to.Phase(w, "rebuild.join", r.assigned, r.joined)
	to.Phase(w, "rebuild.promote", r.filled, now)
	telemetry.End(to.Root(w, r.assigned, r.attrs...), err, trace.WithTimestamp(now))
}
