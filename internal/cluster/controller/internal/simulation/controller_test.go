package simulation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/internal/cluster/controller"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/workers"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/volume/health"
)

const controllerPod = "remora-controller-0"

var errDead = errors.New("the controller has died")

// incarnation is one run of the controller's process.
type incarnation struct {
	w      *world
	ctx    context.Context // canceled when the process dies
	kill   context.CancelFunc
	cache  *informers    // nil until the controller has started it
	paused chan struct{} // set between two passes
	tasks  map[string]*task
	// writesLeft is the number of writes after which the process dies, or 0.
	writesLeft int

	mu    sync.Mutex
	added map[string]workers.Task
}

// task is the state that a work queue would have for one key.
type task struct {
	workers.Task
	process
	running, again bool
	idleRuns       int // consecutive runs without a write
	ticket         int // identifies the latest appointment
}

func (w *world) startController() {
	if w.controller != nil {
		return
	}
	c := &incarnation{w: w, tasks: map[string]*task{}, added: map[string]workers.Task{}}
	c.ctx, c.kill = context.WithCancel(withProcess(w.ctx, &process{name: "controller"}))
	w.controller, w.changed = c, true
	w.log("the controller starts")
	cfg := controller.Config{Namespace: system, Pod: controllerPod, Logger: slog.New(slog.DiscardHandler),
		LostAfter: 20 * time.Second, FailoverEvery: time.Minute, ReplaceAfter: 2 * time.Minute,
		DrainedAfter: 3 * time.Minute, GarbageAfter: time.Minute, Rebalance: w.moves.policy}
	in := controller.Environment{Live: liveClient{incarnation: c}, NewCache: c.newCache, Keys: c.keys(),
		Reports: c.reports, Pause: c.pause,
		Connections: controller.Connections{Schedule: c.add,
			Connections: access.Connections{OpenBucket: c.openBucket, CallSidecar: c.callSidecar,
				ListTenants: c.listTenants, RefreshKeeper: c.refreshKeeper}}}
	go func() {
		err := controller.Lead(c.ctx, cfg, in)
		if c.await(c.ctx, "exit", 0) == nil {
			w.log("the controller's session has ended: %v", err)
			if errors.Is(err, controller.ErrIsolated) { // the next one runs elsewhere
				w.faults.controllerIsolated = false
			}
			w.restartController(2 * time.Second)
		}
	}()
}

func (w *world) killController() {
	if c := w.controller; c != nil {
		w.controller = nil
		c.kill()
	}
}

func (w *world) restartController(downtime time.Duration) {
	w.log("the controller dies")
	w.killController()
	w.after(downtime, w.startController)
}

// await waits for the turn of a request. After an error, the caller must not touch the world.
func (c *incarnation) await(ctx context.Context, request string, delay time.Duration) error {
	if c.ctx.Err() != nil || !c.w.gate(ctx, c.ctx.Done(), request, delay) {
		return errDead
	}
	return ctx.Err()
}

// wrote is called after each write to the API server or a bucket, and may kill the controller.
func (c *incarnation) wrote(ctx context.Context) error {
	processOf(ctx).writes++
	if c.writesLeft == 0 {
		return nil
	}
	if c.writesLeft--; c.writesLeft > 0 {
		return nil
	}
	c.w.count("effect: the controller dies after a write")
	c.w.restartController(c.w.between(time.Second, 20*time.Second))
	return errDead
}

func (c *incarnation) newCache(transform toolscache.TransformFunc) cache.Cache {
	c.cache = newInformers(c.w, transform)
	c.cache.renewLeases()
	return c.cache
}

func (c *incarnation) reports(ctx context.Context) map[string]*health.Node {
	if c.await(ctx, "poll", 0) != nil {
		return nil
	}
	reports := map[string]*health.Node{}
	for _, n := range c.w.nodes {
		if n.up && !n.isolated && !c.w.faults.controllerIsolated {
			reports[n.name] = n.report()
		}
	}
	return reports
}

func (c *incarnation) callSidecar(ctx context.Context, node, namespace string, r snapshotapi.Request) (snapshotapi.Reply, error) {
	var delay time.Duration
	if r.Op == snapshotapi.Status && processOf(ctx).polled {
		delay = 5 * time.Second // saves the CPU time of frequent polls
	}
	if err := c.await(ctx, string(r.Op)+r.Volume, delay); err != nil {
		return snapshotapi.Reply{}, err
	}
	processOf(ctx).polled = r.Op == snapshotapi.Status
	n := c.w.node(node)
	if n == nil || !n.up {
		return snapshotapi.Reply{}, fmt.Errorf("node %s does not respond", node)
	}
	return n.serve(namespace, r)
}

func (c *incarnation) pause(ctx context.Context) {
	if c.await(ctx, "pause", 0) != nil {
		return
	}
	resume := make(chan struct{})
	c.paused = resume
	select {
	case <-resume:
	case <-ctx.Done():
	}
}

// startPass makes the controller begin a pass during the next sleep, unless it is in one.
func (w *world) startPass() {
	if c := w.controller; c != nil && c.paused != nil {
		resume := c.paused
		c.paused = nil
		c.cache.renewLeases()
		w.after(0, func() { close(resume) })
	}
}

// add implements workers.Scheduler.
func (c *incarnation) add(t workers.Task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.added[t.Reconciler+" "+t.Key] = t
}

// settleController implements scheduler.settle. It updates the cache, and schedules the added
// tasks.
func (w *world) settleController() bool {
	c := w.controller
	if c == nil || c.cache == nil {
		return false
	}
	if c.cache.deliver() {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.added) == 0 {
		return false
	}
	for _, name := range slices.Sorted(maps.Keys(c.added)) {
		t := c.tasks[name]
		if t == nil {
			t = &task{Task: c.added[name], name: name}
			c.tasks[name] = t
		}
		if t.idleRuns, t.again = 0, t.running; !t.running {
			c.schedule(t, w.latency())
		}
	}
	clear(c.added)
	return false
}

// schedule replaces the task's earlier appointment, if it has one.
func (c *incarnation) schedule(t *task, delay time.Duration) {
	t.ticket++
	ticket := t.ticket
	c.w.after(delay, func() {
		if t.ticket == ticket && c.ctx.Err() == nil {
			t.running, t.writes = true, 0
			go c.run(t)
		}
	})
}

func (c *incarnation) run(t *task) {
	ctx := withProcess(c.ctx, &t.process)
	var result reconcile.Result
	var err, panicked error
	func() {
		defer func() {
			if cause := recover(); cause != nil {
				panicked = fmt.Errorf("%s: %v\n%s", t.name, cause, debug.Stack())
			}
		}()
		result, err = t.Run(ctx)
	}()
	if c.await(ctx, "exit", 0) != nil {
		return
	}
	c.w.violate("no task panics", panicked)
	if err != nil {
		c.w.log("  %s has failed: %v", t.name, err)
	}
	if t.idleRuns++; t.writes > 0 && err == nil {
		t.idleRuns = 0
	}
	switch t.running = false; {
	case t.again:
		t.again = false
		c.schedule(t, 0)
	case err != nil || result.RequeueAfter > 0:
		// A timer may always be late. Slowing down the polls that find nothing saves most of the
		// CPU time.
		c.schedule(t, max(result.RequeueAfter, time.Second/2<<min(t.idleRuns, 8)))
	}
}
