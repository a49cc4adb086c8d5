package simulation

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// informers is a controller's cache. Each kind receives its changes in order, but may lag behind
// the other kinds. It implements the methods of cache.Cache that the controller calls.
type informers struct {
	cache.Cache
	w         *world
	transform toolscache.TransformFunc
	pending   []change
	stalled   map[kind]time.Time // until when each watch delivers nothing

	mu       sync.Mutex
	objects  store
	handlers map[kind][]toolscache.ResourceEventHandler
}

type change struct {
	object  client.Object
	removed bool
}

func newInformers(w *world, transform toolscache.TransformFunc) *informers {
	c := &informers{w: w, transform: transform, stalled: map[kind]time.Time{}, objects: store{},
		handlers: map[kind][]toolscache.ResourceEventHandler{}}
	for _, objects := range w.api.objects { // the order of kinds has no effect
		for _, o := range objects {
			c.apply(change{object: o})
		}
	}
	return c
}

func (c *informers) notify(o client.Object, removed bool) {
	c.pending = append(c.pending, change{o, removed})
	if c.isStalled(reflect.TypeOf(o)) {
		c.w.count("effect: a change reaches the cache late")
	}
}

func (c *informers) isStalled(k kind) bool { return time.Now().Before(c.stalled[k]) }

// deliver applies the changes that are due, and reports whether there were any.
func (c *informers) deliver() bool {
	before := len(c.pending)
	c.pending = slices.DeleteFunc(c.pending, func(next change) bool {
		due := !c.isStalled(reflect.TypeOf(next.object))
		if due {
			c.apply(next)
		}
		return due
	})
	return len(c.pending) < before
}

func (c *informers) apply(next change) {
	var o client.Object
	if class, ok := next.object.(*v1alpha1.VolumeClass); ok {
		o = asUnstructured(class)
	} else {
		o = next.object.DeepCopyObject().(client.Object)
	}
	_, err := c.transform(o)
	must(err)
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.objects.current(o)
	c.objects.apply(reflect.TypeOf(o), o, next.removed)
	for _, h := range c.handlers[reflect.TypeOf(o)] {
		switch {
		case next.removed:
			h.OnDelete(o)
		case old == nil:
			h.OnAdd(o, false)
		default:
			h.OnUpdate(old, o)
		}
	}
}

// renewLeases shows the kubelets' Leases. They bypass the API server, because they change all the
// time.
func (c *informers) renewLeases() {
	var leases []client.Object
	for _, n := range c.w.nodes {
		renewed := n.downSince
		if n.up && !n.noAPI {
			renewed = n.now()
		}
		leases = append(leases, &coordinationv1.Lease{ObjectMeta: named(corev1.NamespaceNodeLease, n.name),
			Spec: coordinationv1.LeaseSpec{RenewTime: new(metav1.NewMicroTime(renewed))}})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := reflect.TypeFor[*coordinationv1.Lease](); !c.isStalled(k) {
		c.objects[k] = leases
	}
}

func (c *informers) Get(ctx context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return reader{c.objects, true}.Get(ctx, key, into)
}

func (c *informers) List(ctx context.Context, into client.ObjectList, options ...client.ListOption) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return reader{c.objects, true}.List(ctx, into, options...)
}

func (*informers) WaitForCacheSync(context.Context) bool { return true }

func (c *informers) GetInformer(_ context.Context, o client.Object, _ ...cache.InformerGetOption) (cache.Informer, error) {
	return informer{c: c, of: reflect.TypeOf(o)}, nil
}

type informer struct {
	cache.Informer
	c  *informers
	of kind
}

func (i informer) AddEventHandler(h toolscache.ResourceEventHandler) (toolscache.ResourceEventHandlerRegistration, error) {
	i.c.mu.Lock()
	defer i.c.mu.Unlock()
	i.c.handlers[i.of] = append(i.c.handlers[i.of], h)
	for _, o := range i.c.objects[i.of] {
		h.OnAdd(o, true)
	}
	return registration{}, nil
}

func (i informer) AddEventHandlerWithOptions(h toolscache.ResourceEventHandler, _ toolscache.HandlerOptions,
) (toolscache.ResourceEventHandlerRegistration, error) {
	return i.AddEventHandler(h)
}

type registration struct {
	toolscache.ResourceEventHandlerRegistration
}

func (registration) HasSynced() bool { return true }
