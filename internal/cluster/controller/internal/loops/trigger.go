package loops

import (
	"context"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// Trigger is the source of work that follows from several kinds of objects and the nodes' reports, and
// so cannot be watched. It enqueues each key when the key appears in the controller's State.
type Trigger[K comparable] struct {
	set    *Set
	keysOf func(*rules.State) map[K]bool

	mu    sync.Mutex
	queue workqueue.TypedRateLimitingInterface[K] // nil until the loop has started
	keys  map[K]bool
}

// NewTrigger returns a source for one loop of a set.
func NewTrigger[K comparable](s *Set, keysOf func(*rules.State) map[K]bool) *Trigger[K] {
	t := &Trigger[K]{set: s, keysOf: keysOf}
	s.Observe(t.observe)
	return t
}

// Start implements source.TypedSource.
func (t *Trigger[K]) Start(_ context.Context, queue workqueue.TypedRateLimitingInterface[K]) error {
	t.mu.Lock()
	t.queue = queue
	t.mu.Unlock()
	t.Repeat(func(K) bool { return true })
	return nil
}

func (t *Trigger[K]) observe(state *rules.State) {
	keys := t.keysOf(state)
	t.mu.Lock()
	before := t.keys
	t.keys = keys
	t.mu.Unlock()
	t.Repeat(func(key K) bool { return !before[key] })
}

// Repeat enqueues the current keys that match.
func (t *Trigger[K]) Repeat(matches func(K) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key := range t.keys {
		if t.queue != nil && matches(key) {
			t.queue.Add(key)
		}
	}
}

// Poll adds a loop that reconciles each key while it is in the State: until that succeeds, and then
// again at the given interval unless it is 0.
func (t *Trigger[K]) Poll(name string, size int, every time.Duration, do func(context.Context, K) error) {
	Add(t.set, name, size, func(ctx context.Context, key K) (reconcile.Result, error) {
		t.mu.Lock()
		wanted := t.keys[key]
		t.mu.Unlock()
		if !wanted {
			return reconcile.Result{}, nil
		}
		return reconcile.Result{RequeueAfter: every}, do(ctx, key)
	}, t)
}
