package controller

import (
	"context"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/bucketcheck"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/bucketmove"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/colddata"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/deliver"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/keyrotation"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/revert"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/standby"
	pools "github.com/remora-storage/remora/internal/cluster/controller/internal/workers"
	"github.com/remora-storage/remora/internal/cluster/controller/orphans"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/controller/snapshots"
)

// Connections replaces the ways in which the reconcilers reach other processes and get their turns. In
// a cluster, it is zero.
type Connections struct {
	access.Connections
	// Schedule receives the tasks that are due. Nil means that pools of workers run them.
	Schedule pools.Scheduler
}

// runReconcilers runs the work that is too slow for a pass, because it uses a bucket or waits for other
// processes. Each reconciler starts with the first State that this controller has as the leader.
func (p *passes) runReconcilers(ctx context.Context, through Connections) error {
	set := &loops.Set{Cached: p.cached, Logger: p.cfg.Logger, Schedule: through.Schedule}
	peers := &access.Client{Live: p.live, Namespace: p.cfg.Namespace, State: set.State, Keys: p.keys,
		Certificate: p.identity.Certificate, Connections: through.Connections}

	deliver.AddLoop(set, deliver.Config{Live: p.live, Cached: p.cached, Namespace: p.cfg.Namespace, Identity: p.identity,
		Keys: p.keys, Refusals: p.metrics.refusals, Spans: p.spans})

	defer p.metrics.snapshots.Reset()
	listAgain := snapshots.AddLoops(set, snapshots.Config{Live: p.live, Cached: p.cached, REST: p.cfg.REST, Access: peers,
		State: set.State, Record: p.recordEvent, Metrics: p.metrics.snapshots, Spans: p.spans, Logger: p.cfg.Logger,
		Schedules: p.cfg.Schedules})

	orphans.AddLoop(set, orphans.Config{Live: p.live, Cached: p.cached, State: set.State, Inventory: peers.Inventory,
		Spans: p.spans, Logger: p.cfg.Logger})

	defer p.metrics.bucketUp.Reset()
	defer p.metrics.protected.Reset()
	defer p.metrics.toMove.Reset()
	mover := bucketmove.AddLoop(set, bucketmove.Config{Live: p.live, Access: peers, State: set.State,
		Record: p.recordClassEvent, Spans: p.spans})
	bucketcheck.AddLoops(set, bucketcheck.Config{Live: p.live, Cached: p.cached, Access: peers, State: set.State,
		Record: p.recordClassEvent, Up: p.metrics.bucketUp, Protection: p.metrics.protected,
		Remaining: p.metrics.toMove, Progress: mover.Progress})

	datasource.AddLoops(set, p.cached, datasource.Config{Live: p.live, Cached: p.cached, State: set.State, Keys: p.keys,
		Inventory: peers.Inventory, Record: p.recordEvent, Spans: p.spans, Logger: p.cfg.Logger})

	reverts := &revert.Reconciler{Live: p.live, Cached: p.cached, State: set.State,
		Inventory: peers.Inventory, Record: p.recordEvent, Spans: p.spans}
	loops.Add(set, "revert", loops.FewWorkers, reverts.Reconcile, loops.NewTrigger(set, revert.Pending))

	defer p.metrics.standbys.State.Store(nil)
	set.Observe(p.metrics.standbys.State.Store)
	standbys := &standby.Reconciler{Live: p.live, Cached: p.cached, Namespace: p.cfg.Namespace,
		State: set.State, Inventory: peers.Inventory, Keys: p.keys, Spans: p.spans,
		Record: func(ctx context.Context, o rules.Object, e rules.Event) {
			if p.recordEvent(ctx, o, e); e.Reason == standby.ReasonPromoted { // list the snapshots of the previous site
				listAgain(o.GetNamespace())
			}
		}}
	loops.Add(set, "standby", loops.ManyWorkers, standbys.Reconcile,
		loops.NewTrigger(set, standby.Pending), loops.NewTrigger(set, standby.Requested))

	cold := colddata.New(colddata.Config{Live: p.live, Cached: p.cached, State: set.State, Inventory: peers.Inventory, Spans: p.spans})
	loops.NewTrigger(set, colddata.PendingUnpins).Poll("unpin", loops.FewWorkers, loops.LongestRetry, cold.ReconcileUnpin)
	loops.NewTrigger(set, colddata.PendingPurges).Poll("purge", loops.FewWorkers, loops.LongestRetry, cold.ReconcilePurge)

	keys := keyrotation.New(keyrotation.Config{State: set.State, Inventory: peers.Inventory, Record: p.recordClassEvent})
	loops.NewTrigger(set, keyrotation.Pending).Poll("rotate", loops.FewWorkers, keyrotation.Every, keys.Reconcile)

	return set.Run(ctx, p.led)
}

func (p *passes) recordClassEvent(ctx context.Context, name string, e rules.Event) {
	class := &unstructured.Unstructured{}
	class.SetAPIVersion(v1alpha1.APIVersion)
	class.SetKind(v1alpha1.KindVolumeClass)
	if p.cached.Get(ctx, client.ObjectKey{Name: name}, class) == nil { // a deleted class gets no event
		p.recordEvent(ctx, class, e)
	}
}
