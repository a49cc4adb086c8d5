package workers

import (
	"context"
	"fmt"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Task is the reconciliation of one key.
type Task struct {
	Reconciler, Key string
	Run             func(context.Context) (reconcile.Result, error)
}

// Scheduler takes the place of Run. It must run a task after each call, never concurrently with
// itself, and again after an error or Result.RequeueAfter. It is called concurrently, and must not
// block.
type Scheduler func(Task)

// Forward returns a queue for event sources that passes each added key to a Scheduler. The queue
// supports only Add.
func Forward[K comparable](reconciler string, do reconcile.TypedFunc[K], to Scheduler) workqueue.TypedRateLimitingInterface[K] {
	return forwarder[K]{reconciler: reconciler, do: do, to: to}
}

type forwarder[K comparable] struct {
	workqueue.TypedRateLimitingInterface[K]
	reconciler string
	do         reconcile.TypedFunc[K]
	to         Scheduler
}

// Add implements workqueue.TypedInterface.
func (f forwarder[K]) Add(key K) {
	f.to(Task{f.reconciler, fmt.Sprint(key), func(ctx context.Context) (reconcile.Result, error) { return f.do(ctx, key) }})
}
