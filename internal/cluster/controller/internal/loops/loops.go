// Package loops runs the controller's reconcilers, each with its own queue and pool of workers. They
// share the latest state of the cluster and one memory budget.
package loops

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/remora-storage/remora/internal/cluster/controller/internal/workers"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/readbudget"
)

const (
	// ManyWorkers is for tasks that occupy a worker until a transfer ends, which can take hours. One
	// namespace gets at most an eighth of each pool.
	ManyWorkers = 1024
	// FewWorkers is for all other tasks.
	FewWorkers = 32
	// A failed reconciliation is retried after firstRetry, which doubles up to LongestRetry.
	firstRetry   = 250 * time.Millisecond
	LongestRetry = 10 * time.Second
)

// Set is a set of loops. Add all loops and triggers before Run.
type Set struct {
	Cached client.Reader
	Logger *slog.Logger
	// Schedule receives the tasks that are due. Nil means that pools of workers run them.
	Schedule workers.Scheduler

	state     atomic.Pointer[rules.State]
	memory    *readbudget.Budget
	loops     []func(context.Context) error
	observers []func(*rules.State)
}

// State returns the latest state of the cluster, read-only. It is nil until a loop has started.
func (s *Set) State() *rules.State { return s.state.Load() }

// Observe has a function called with each new State.
func (s *Set) Observe(observer func(*rules.State)) { s.observers = append(s.observers, observer) }

// Add adds a loop that reconciles the keys of its sources, with a pool of the given size.
func Add[K comparable](s *Set, name string, size int, do reconcile.TypedFunc[K], sources ...source.TypedSource[K]) {
	AddWhen(s, func(context.Context) bool { return true }, name, size, do, sources...)
}

// AddWhen is like Add, but the loop starts only if ready, which may block, returns true.
func AddWhen[K comparable](s *Set, ready func(context.Context) bool, name string, size int, do reconcile.TypedFunc[K],
	sources ...source.TypedSource[K],
) {
	s.loops = append(s.loops, func(ctx context.Context) error {
		if !ready(ctx) {
			return nil
		}
		return run(ctx, s, name, size, do, sources)
	})
}

// Run waits for the first State, and then runs the loops until one cannot start or ctx is canceled.
func (s *Set) Run(ctx context.Context, states <-chan *rules.State) error {
	s.memory = readbudget.New()
	all, ctx := errgroup.WithContext(ctx)
	start := sync.OnceFunc(func() {
		for _, loop := range s.loops {
			all.Go(func() error { return loop(ctx) })
		}
	})
	for {
		select {
		case <-ctx.Done():
			return all.Wait()
		case state := <-states:
			s.state.Store(state)
			start()
			for _, observe := range s.observers {
				observe(state)
			}
		}
	}
}

func run[K comparable](ctx context.Context, s *Set, name string, size int, do reconcile.TypedFunc[K],
	sources []source.TypedSource[K],
) error {
	if s.Schedule != nil {
		return startSources(ctx, workers.Forward(name, do, s.Schedule), sources)
	}
	queue := workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[K](firstRetry, LongestRetry))
	context.AfterFunc(ctx, queue.ShutDown)
	if err := startSources(ctx, queue, sources); err != nil {
		return err
	}
	workers.Run(ctx, workers.Config[K]{Queue: queue, Workers: size, Reconcile: do, Memory: s.memory,
		NamespaceOf: func(ctx context.Context, key K) string { return s.tenantOf(ctx, key) },
		Failed: func(key K, err error) {
			if errors.Is(err, workers.ErrPanic) {
				s.Logger.Error("controller task panicked, retrying", "task", name, "of", fmt.Sprint(key), "err", err)
			} else if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
				s.Logger.Warn("controller task failed, retrying", "task", name, "of", fmt.Sprint(key), "err", rules.OneLine(err))
			}
		}})
	return nil
}

// startSources makes the sources add their keys to a queue, and waits for the keys of existing objects.
func startSources[K comparable](ctx context.Context, queue workqueue.TypedRateLimitingInterface[K],
	sources []source.TypedSource[K],
) error {
	for _, s := range sources {
		if err := s.Start(ctx, queue); err != nil {
			return err
		}
		if watch, ok := s.(source.TypedSyncingSource[K]); ok {
			if err := watch.WaitForSync(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}
