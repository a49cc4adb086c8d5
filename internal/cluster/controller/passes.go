package controller

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/cache"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/claims"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/rewrap"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/workflows"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
)

// reporter provides the nodes' health reports.
type reporter interface {
	// attach adds each node's latest report to the State.
	attach(context.Context, *rules.State)
	// asked reports whether a missing report means that a node is unresponsive.
	asked() bool
}

// passes holds what the passes of one session share.
type passes struct {
	*controller
	cached    cache.Cache
	volumes   *volumeList
	observer  *workflows.Observer
	decider   *rules.Decider
	workloads map[types.UID]time.Time // see findOrphans

	leads   atomic.Bool
	led     chan *rules.State // to the reconcilers
	lastLed atomic.Pointer[claims.State]

	// The caller of newPasses sets these. pause waits for the next pass, given the duration of the
	// last.
	reports reporter
	pause   func(ctx context.Context, elapsed time.Duration)
}

// newPasses begins to follow a started cache. It calls changed after each change of a Volume.
func (c *controller) newPasses(ctx context.Context, cached cache.Cache, changed func()) (*passes, error) {
	volumes, err := followVolumes(ctx, cached, changed)
	if err != nil {
		return nil, fmt.Errorf("watch Volumes (apply the manifests of this version): %w", err)
	}
	p := &passes{controller: c, cached: cached, volumes: volumes, observer: workflows.New(),
		decider: rules.New(c.cfg.Config), workloads: map[types.UID]time.Time{}, led: make(chan *rules.State)}
	return p, observePods(ctx, cached, p.observer)
}

// run runs passes, and the reconcilers, until one fails or ctx is canceled.
func (p *passes) run(ctx context.Context, through Connections) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	running.Go(func() { end(p.runReconcilers(ctx, through)) })
	running.Go(func() {
		rewrap.Run(ctx, rewrap.Config{Service: p.keys, Live: p.live, Cached: p.cached,
			Namespaces: [2]string{p.cfg.Namespace, v1alpha1.KeysNamespace},
			State:      p.ledState, Record: p.recordEvent, Metrics: p.metrics.keys, Logger: p.cfg.Logger})
	})
	for ctx.Err() == nil {
		elapsed, err := p.pass(ctx)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		p.pause(ctx, elapsed)
	}
	return context.Cause(ctx)
}

// ledState returns the last State that this controller had as the leader, or nil.
func (p *passes) ledState() *rules.State {
	if s := p.lastLed.Load(); s != nil {
		return s.State
	}
	return nil
}

// pass observes and decides, and acts if this controller is the leader. It returns how long the
// first two steps took.
func (p *passes) pass(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	classes, err := p.observeClasses(ctx, p.cached)
	if err != nil {
		return 0, err
	}
	state, err := p.observe(ctx, p.cached, p.volumes, p.reports, p.workloads, classes)
	if err != nil {
		return 0, err
	}
	withClaims, err := p.observeClaims(ctx, p.cached, state, classes)
	if err != nil {
		return 0, err
	}
	actions := append(p.decider.Decide(state), claims.Decide(withClaims)...)
	p.metrics.observe(state, p.leads.Load())
	p.metrics.budgets.state.Store(withClaims)
	var spans *telemetry.Recorder
	if p.leads.Load() {
		spans = p.spans
	}
	p.observer.Pass(spans, state, actions, p.decider.LostSince)
	elapsed := time.Since(began)
	p.metrics.passes.Observe(elapsed.Seconds())
	if p.leads.Load() && p.reports.asked() {
		p.lastLed.Store(withClaims)
		select {
		case p.led <- state:
		default: // a failover must not wait for the reconcilers
		}
		p.act(ctx, p.decider, append(actions, p.checkSettings(ctx, p.cached, withClaims)...))
		if p.decider.ShouldHandOver() && time.Since(p.handedOverAt) >= handOverEvery {
			p.handedOverAt = time.Now()
			return elapsed, ErrIsolated
		}
	}
	if p.decider.Connected() { // also without the Lease, which an isolated controller hands over
		p.endIsolation(ctx, state.Self)
	}
	return elapsed, nil
}
