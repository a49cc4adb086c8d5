package snapshots

import (
	"context"
	"time"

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

// runContents reconciles VolumeSnapshotContents, as soon as the cluster has them.
func (r *runner) runContents(ctx context.Context) error {
	for {
		err := r.Live.List(ctx, &snapv1.VolumeSnapshotContentList{}, client.Limit(1))
		if err == nil {
			break
		} else if apierrors.IsForbidden(err) {
			r.Logger.Warn("cannot list VolumeSnapshotContents; apply the RBAC rules of this version", "err", err)
		}
		if !backoff.Sleep(ctx, crdLookupEvery) {
			return nil
		}
	}
	contentOf := func(_ context.Context, o *v1alpha1.Snapshot) []reconcile.Request {
		return []reconcile.Request{{NamespacedName: client.ObjectKey{Name: o.Name}}}
	}
	contents := &datasource.Contents{Config: r.dataSourceConfig()}
	return run(ctx, r, "content", otherWorkers, contents.Reconcile,
		source.Kind(r.Cached, &snapv1.VolumeSnapshotContent{}, &handler.TypedEnqueueRequestForObject[*snapv1.VolumeSnapshotContent]{}),
		source.Kind(r.Cached, &v1alpha1.Snapshot{}, handler.TypedEnqueueRequestsFromMapFunc(contentOf)))
}
