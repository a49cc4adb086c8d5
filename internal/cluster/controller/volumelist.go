package controller

import (
	"context"
	"slices"
	"sync"

	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
)

// volumeList keeps the cached Volumes sorted by namespace and name. Listing them from the cache
// would copy and sort all of them in every pass.
type volumeList struct {
	mu      sync.Mutex
	volumes []*v1alpha1.VolumeObject
}

// followVolumes returns a complete volumeList, and signals changed after each later change.
func followVolumes(ctx context.Context, cached cache.Cache, changed func()) (*volumeList, error) {
	informer, err := cached.GetInformer(ctx, &v1alpha1.VolumeObject{})
	if err != nil {
		return nil, err
	}
	l := &volumeList{}
	handler, err := informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { l.update(o, false); changed() },
		UpdateFunc: func(_, o any) { l.update(o, false); changed() },
		DeleteFunc: func(o any) { l.update(o, true) }})
	if err != nil {
		return nil, err
	}
	if !toolscache.WaitForCacheSync(ctx.Done(), handler.HasSynced) {
		return nil, ctx.Err()
	}
	return l, nil
}

func (l *volumeList) update(object any, deleted bool) {
	if missed, ok := object.(toolscache.DeletedFinalStateUnknown); ok {
		object = missed.Obj
	}
	o, ok := object.(*v1alpha1.VolumeObject)
	if !ok {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch i, found := slices.BinarySearchFunc(l.volumes, o, reader.ByName); {
	case found && deleted:
		l.volumes = slices.Delete(l.volumes, i, i+1)
	case found:
		l.volumes[i] = o
	case !deleted:
		l.volumes = slices.Insert(l.volumes, i, o)
	}
}

// all returns the Volumes, which belong to the cache and must not be modified.
func (l *volumeList) all() []*v1alpha1.VolumeObject {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.volumes)
}
