package workflows

import (
	"cmp"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume"
)

// successorWithin is how long a failover is remembered after its volume stops showing it.
const successorWithin = time.Minute

// failover follows a pod whose node has become unusable.
type failover struct {
	attrs     []attribute.KeyValue
	volumes   map[string]bool // by ID
	began     time.Time       // the node's last Lease renewal
	lost      time.Time
	deleted   time.Time
	seen      time.Time // when a volume was last waiting for the next pod
	decision  rules.Event
	successor string // UID of the pod that has taken over the volumes
}

func (ob *Observer) followFailovers(s *rules.State, lostSince func(node string) time.Time) {
	waiting := map[string]string{} // UID of the lost pod, by volume ID
	for uid, f := range ob.failovers {
		for id := range f.volumes {
			waiting[id] = uid
		}
	}
	for _, o := range s.Volumes {
		owner, node := o.Status.OwnerUID, o.PodNode()
		if lost := waiting[o.ID()]; owner != "" && lost != owner && ob.failovers[lost] != nil {
			ob.failovers[lost].successor = owner
			clear(ob.failovers[lost].volumes)
		}
		switch f := ob.failovers[owner]; {
		case !volume.FailingOver(o):
			if f != nil && f.volumes[o.ID()] && f.deleted.IsZero() { // the node has recovered
				delete(ob.failovers, owner)
			}
		case f == nil:
			f = &failover{attrs: podAttributes(o.Namespace, o.Status.OwnerPod, owner, node), began: s.Now, volumes: map[string]bool{}}
			if n := s.Nodes[node]; n.Report == nil && !n.Renewed.IsZero() {
				f.began = n.Renewed
			}
			ob.failovers[owner] = f
			fallthrough
		case f.successor == "":
			f.volumes[o.ID()], f.seen, f.lost = true, s.Now, cmp.Or(f.lost, lostSince(node))
		}
	}
}

func (f *failover) record(to *telemetry.Recorder, uid string, ended time.Time, err error) {
	w, detected := telemetry.Failover(uid), f.lost
	if detected.IsZero() || !f.deleted.IsZero() && f.deleted.Before(detected) { // a faulty disk, or a manual deletion
		detected = f.deleted
	}
	to.Phase(w, "failover.detect", f.began, detected)
	to.Phase(w, "failover.decide", detected, f.deleted, explain(f.decision)...)
	telemetry.End(to.Root(w, f.began, f.attrs...), err, trace.WithTimestamp(ended))
}
