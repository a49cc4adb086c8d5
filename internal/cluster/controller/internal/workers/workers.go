// Package workers runs the tasks of a work queue, so that no namespace can starve the others or stop the
// controller. It stands in for controller-runtime's package controller, whose module graph would force
// another version of Raft (docs/decisions/0023).
//
//  1. A key whose namespace has used up its workers is parked. It occupies no worker, and returns to the
//     end of the queue when a task of that namespace ends.
//  2. A task reads bucket objects within the memory budget of its namespace.
//  3. A task is canceled at its deadline, and requeued. Its next deadline is four times as long, so that
//     even work that has to start over finishes.
//  4. A panic fails only the task.
package workers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/internal/readbudget"
)

const (
	// FirstDeadline is how long a task may run at first, and LongestDeadline after repeated timeouts.
	FirstDeadline   = time.Hour
	LongestDeadline = 256 * time.Hour
	deadlineGrowth  = 4

	// NamespaceShare is the fraction of a pool's workers that one namespace may occupy, as a divisor.
	NamespaceShare = 8
)

// ErrDeadline means that a task was interrupted to give other tasks a turn.
var ErrDeadline = errors.New("the task exceeded its deadline")

// ErrPanic means that a task has panicked.
var ErrPanic = panics.ErrPanic

// Config configures a pool. All fields are required.
type Config[K comparable] struct {
	Queue   workqueue.TypedRateLimitingInterface[K]
	Workers int
	// NamespaceOf returns the namespace that a key's task works for.
	NamespaceOf func(context.Context, K) string
	Reconcile   reconcile.TypedFunc[K]
	// Failed is called for each failed task, which is then retried.
	Failed func(K, error)
	Memory *readbudget.Budget
}

type pool[K comparable] struct {
	Config[K]

	mu        sync.Mutex
	running   map[string]int      // by namespace
	parked    map[string][]K      // by namespace, oldest first; the queue counts them as being processed
	deadlines map[K]time.Duration // of the keys that have timed out since their last success
}

// Run processes the queue until ctx is canceled, and then shuts the queue down and waits for all tasks.
func Run[K comparable](ctx context.Context, cfg Config[K]) {
	p := &pool[K]{Config: cfg, running: map[string]int{}, parked: map[string][]K{}, deadlines: map[K]time.Duration{}}
	context.AfterFunc(ctx, p.Queue.ShutDown)
	var tasks errgroup.Group
	tasks.SetLimit(p.Workers)
	for key, _ := p.Queue.Get(); ctx.Err() == nil; key, _ = p.Queue.Get() {
		if namespace := p.NamespaceOf(ctx, key); p.enter(namespace, key) {
			tasks.Go(func() error {
				defer p.leave(namespace)
				defer p.Queue.Done(key)
				p.process(ctx, namespace, key)
				return nil
			})
		}
	}
	_ = tasks.Wait() // tasks report their errors through Failed
}

// enter takes one of a namespace's workers, or parks the key.
func (p *pool[K]) enter(namespace string, key K) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running[namespace] >= max(p.Workers/NamespaceShare, 1) {
		p.parked[namespace] = append(p.parked[namespace], key)
		return false
	}
	p.running[namespace]++
	return true
}

// leave returns a worker, and requeues a parked key. The last task of a namespace requeues all of them,
// because a key may belong to another namespace by the time it is taken again.
func (p *pool[K]) leave(namespace string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	parked := p.parked[namespace]
	n := min(len(parked), 1)
	p.parked[namespace] = parked[n:]
	if p.running[namespace]--; p.running[namespace] == 0 {
		n = len(parked)
		delete(p.running, namespace)
		delete(p.parked, namespace)
	}
	for _, key := range parked[:n] {
		p.Queue.Add(key)
		p.Queue.Done(key)
	}
}

// process runs one task, and schedules the next one for its key.
func (p *pool[K]) process(ctx context.Context, namespace string, key K) {
	limit := p.deadlineOf(key)
	task, stop := withDeadline(ctx, limit)
	defer stop()
	task, release := p.Memory.Begin(task, namespace)
	defer release()
	result, err := p.reconcile(task, key)
	if errors.Is(context.Cause(task), ErrDeadline) { // the task may have ignored the interruption
		err = fmt.Errorf("%w of %v; it continues with a longer one", ErrDeadline, limit)
	}
	p.updateDeadline(key, limit, err)
	if err != nil {
		if ctx.Err() == nil {
			p.Failed(key, err)
		}
		p.Queue.AddRateLimited(key)
		return
	}
	if p.Queue.Forget(key); result.RequeueAfter > 0 {
		p.Queue.AddAfter(key, result.RequeueAfter)
	}
}

func (p *pool[K]) reconcile(ctx context.Context, key K) (result reconcile.Result, _ error) {
	err := panics.Catch(func() (err error) {
		result, err = p.Reconcile(ctx, key)
		return err
	})
	return result, err
}

func (p *pool[K]) deadlineOf(key K) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.deadlines[key], FirstDeadline)
}

func (p *pool[K]) updateDeadline(key K, limit time.Duration, outcome error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if errors.Is(outcome, ErrDeadline) {
		p.deadlines[key] = min(deadlineGrowth*limit, LongestDeadline)
	} else if outcome == nil {
		delete(p.deadlines, key)
	}
}
