// Package workflows records the root spans of pod starts, failovers and rebuilds (see
// telemetry.Workflow), and the phases in which only Kubernetes or the controller was at work. It
// observes and never acts. Both controllers observe, so that a trace survives the loss of the
// leader's node, but only the leader records.
package workflows

import (
	"errors"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
)

// Observer follows the workflows in progress. It is safe for concurrent use.
type Observer struct {
	mu        sync.Mutex
	starts    map[string]*start    // by pod UID
	failovers map[string]*failover // by the UID of the lost pod
	rebuilds  map[target]*rebuild
}

// New returns an Observer that knows no workflow.
func New() *Observer {
	return &Observer{starts: map[string]*start{}, failovers: map[string]*failover{}, rebuilds: map[target]*rebuild{}}
}

// Pass takes the State and the actions of a pass, and records the workflows that have ended in to,
// which may be nil. lostSince returns when a node was declared lost.
func (ob *Observer) Pass(to *telemetry.Recorder, s *rules.State, actions []rules.Action, lostSince func(node string) time.Time) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.followFailovers(s, lostSince)
	ob.followRebuilds(to, s, actions)
	for _, a := range actions {
		if f := ob.failovers[string(a.Object.GetUID())]; f != nil && a.Reason != "" {
			f.decision = a.Event
		}
	}
	for uid, st := range ob.starts {
		if !st.ended.IsZero() {
			ob.recordStart(to, uid, st)
			delete(ob.starts, uid)
		}
	}
	for uid, f := range ob.failovers {
		if ob.starts[f.successor] == nil && s.Now.Sub(f.seen) > successorWithin {
			if !f.deleted.IsZero() {
				f.record(to, uid, f.seen, errUnfinished)
			}
			delete(ob.failovers, uid)
		}
	}
}

var errUnfinished = errors.New("abandoned")

func explain(e rules.Event) []attribute.KeyValue {
	if e.Reason == "" {
		return nil
	}
	return []attribute.KeyValue{telemetry.ReasonKey.String(e.Reason), telemetry.MessageKey.String(e.Message)}
}
