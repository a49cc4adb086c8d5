package datasource

import (
	"context"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/loops"
)

// crdLookupEvery is how often the controller checks whether the VolumeSnapshot CRDs have been installed.
const crdLookupEvery = 20 * time.Second

// AddLoops adds the reconciler of Volumes, and those of contents, which start once the cluster has
// their CRDs.
func AddLoops(set *loops.Set, watched cache.Cache, cfg Config) {
	loops.Add(set, "source", loops.ManyWorkers, NewVolumes(cfg).Reconcile,
		loops.NewTrigger(set, Pending), loops.NewTrigger(set, Releasable))
	snapshots := func() source.Source {
		return source.Kind(watched, &v1alpha1.Snapshot{}, handler.TypedEnqueueRequestsFromMapFunc(contentName))
	}
	type content = *snapv1.VolumeSnapshotContent
	loops.AddWhen(set, func(ctx context.Context) bool { return cfg.awaitCRD(ctx, &snapv1.VolumeSnapshotContentList{}) },
		"content", loops.FewWorkers, (&Contents{Config: cfg}).Reconcile,
		source.Kind(watched, &snapv1.VolumeSnapshotContent{}, &handler.TypedEnqueueRequestForObject[content]{}), snapshots())
	type groupContent = *groupv1.VolumeGroupSnapshotContent
	loops.AddWhen(set, func(ctx context.Context) bool { return cfg.awaitCRD(ctx, &groupv1.VolumeGroupSnapshotContentList{}) },
		"group-content", loops.FewWorkers, (&GroupContents{Config: cfg}).Reconcile,
		source.Kind(watched, &groupv1.VolumeGroupSnapshotContent{}, &handler.TypedEnqueueRequestForObject[groupContent]{}), snapshots())
}

// awaitCRD blocks until the objects of a list's kind can be read. It returns false if ctx is canceled first.
func (c *Config) awaitCRD(ctx context.Context, list client.ObjectList) bool {
	for {
		err := c.Live.List(ctx, list, client.Limit(1))
		if err == nil {
			return true
		} else if apierrors.IsForbidden(err) {
			c.Logger.Warn("cannot list snapshot contents; apply the RBAC rules of this version", "err", err)
		}
		if !backoff.Sleep(ctx, crdLookupEvery) {
			return false
		}
	}
}

// contentName maps a Snapshot to the content that has its name.
func contentName(_ context.Context, o *v1alpha1.Snapshot) []reconcile.Request {
	return []reconcile.Request{{Name: o.Name}}
}
