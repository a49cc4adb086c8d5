package snapshots

import (
	"context"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/internal/backoff"
)

// crdLookupEvery is how often the controller checks whether the VolumeSnapshot CRDs have been installed.
const crdLookupEvery = 20 * time.Second

func (r *runner) dataSourceConfig() datasource.Config {
	return datasource.Config{Live: r.Live, Cached: r.Cached, State: r.State, Keys: r.Keys, Record: r.Record, Spans: r.Spans, Logger: r.Logger,
		Inventory: r.inventoryOf}
}

// awaitCRD blocks until the objects of a list's kind can be read. It returns false if ctx is canceled first.
func (r *runner) awaitCRD(ctx context.Context, list client.ObjectList) bool {
	for {
		err := r.Live.List(ctx, list, client.Limit(1))
		if err == nil {
			return true
		} else if apierrors.IsForbidden(err) {
			r.Logger.Warn("cannot list snapshot contents; apply the RBAC rules of this version", "err", err)
		}
		if !backoff.Sleep(ctx, crdLookupEvery) {
			return false
		}
	}
}

// contentName maps a Snapshot to the content that has its name.
func contentName(_ context.Context, o *v1alpha1.Snapshot) []reconcile.Request {
	return []reconcile.Request{{NamespacedName: client.ObjectKey{Name: o.Name}}}
}

// runGroupContents reconciles VolumeGroupSnapshotContents, as soon as the cluster has them.
func (r *runner) runGroupContents(ctx context.Context) error {
	if !r.awaitCRD(ctx, &groupv1.VolumeGroupSnapshotContentList{}) {
		return nil
	}
	type content = *groupv1.VolumeGroupSnapshotContent
	return run(ctx, r, "group-content", otherWorkers, (&datasource.GroupContents{Config: r.dataSourceConfig()}).Reconcile,
		source.Kind(r.Cached, &groupv1.VolumeGroupSnapshotContent{}, &handler.TypedEnqueueRequestForObject[content]{}),
		source.Kind(r.Cached, &v1alpha1.Snapshot{}, handler.TypedEnqueueRequestsFromMapFunc(contentName)))
}

// runContents reconciles VolumeSnapshotContents, as soon as the cluster has them.
func (r *runner) runContents(ctx context.Context) error {
	if !r.awaitCRD(ctx, &snapv1.VolumeSnapshotContentList{}) {
		return nil
	}
	contents := &datasource.Contents{Config: r.dataSourceConfig()}
	return run(ctx, r, "content", otherWorkers, contents.Reconcile,
		source.Kind(r.Cached, &snapv1.VolumeSnapshotContent{}, &handler.TypedEnqueueRequestForObject[*snapv1.VolumeSnapshotContent]{}),
		source.Kind(r.Cached, &v1alpha1.Snapshot{}, handler.TypedEnqueueRequestsFromMapFunc(contentName)))
}
