package admission

import (
	"context"
	"reflect"
	"sync"

	"golang.org/x/sync/errgroup"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// concurrentReads limits the API requests that one admission request has in flight.
const concurrentReads = 16

// lookUpAll calls lookUp for each item concurrently, and returns the results in the order of the items.
// In sequence, the reads for a pod with many claims would exceed the webhook's timeout on a busy API server.
func lookUpAll[T, R any](ctx context.Context, items []T, lookUp func(context.Context, T) (R, error)) ([]R, error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentReads)
	results := make([]R, len(items))
	for i, item := range items {
		group.Go(func() (err error) {
			results[i], err = lookUp(ctx, item)
			return err
		})
	}
	return results, group.Wait()
}

// onceReader gets each object at most once, and repeats the result, which may be an error. It serves one
// admission request, and is safe for concurrent use.
type onceReader struct {
	client.Reader
	reads sync.Map // from objectID to *objectRead
}

type objectID struct {
	kind reflect.Type
	key  client.ObjectKey
}

type objectRead struct {
	done   chan struct{} // closed when object and err are set
	object reflect.Value
	err    error
}

// Get implements client.Reader for typed objects. Callers share the object's maps and slices, and must not
// change them.
func (r *onceReader) Get(ctx context.Context, key client.ObjectKey, into client.Object, opts ...client.GetOption) error {
	kind := reflect.TypeOf(into).Elem()
	entry, started := r.reads.LoadOrStore(objectID{kind, key}, &objectRead{done: make(chan struct{}), object: reflect.New(kind)})
	read := entry.(*objectRead)
	if !started {
		read.err = r.Reader.Get(ctx, key, read.object.Interface().(client.Object), opts...)
		close(read.done)
	}
	select {
	case <-read.done:
		reflect.ValueOf(into).Elem().Set(read.object.Elem())
		return read.err
	case <-ctx.Done():
		return ctx.Err()
	}
}
