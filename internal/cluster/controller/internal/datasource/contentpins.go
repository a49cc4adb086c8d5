package datasource

import (
	"context"
	"fmt"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/pvc"
)

// A content that names an ordinary Snapshot pins it, because the retention of another cluster cannot
// see the content. Retention never deletes the snapshot that was taken for a VolumeSnapshot.

// retainTimeout limits how long the deletion of a content with the policy Retain waits for the bucket.
const retainTimeout = 10 * time.Second

// repin restores the pin of a ready content, if it was lost with a catalog or never set.
func (r *Contents) repin(ctx context.Context, c *snapv1.VolumeSnapshotContent) (result reconcile.Result, _ error) {
	for _, need := range needs.Derive(needs.Objects{Contents: []snapv1.VolumeSnapshotContent{*c}}).Snapshots {
		if inventory.Managed(need.Group) {
			continue
		}
		result.RequeueAfter = repinEvery
		added, err := r.Inventory(need.Namespace, need.Class).PinForContent(ctx, need.Group, c.Name)
		switch {
		case err == nil:
			r.failing.Delete(c.UID)
		case ctx.Err() != nil:
			return result, err
		default:
			if _, reported := r.failing.Swap(c.UID, true); !reported {
				r.event(ctx, c, rules.Event{Warning: true, Reason: reasonPinFailed,
					Message: fmt.Sprintf("cannot confirm the pin on snapshot %s: %.800s", need.Group, err)})
			}
			return result, err
		}
		if added {
			r.event(ctx, c, rules.Event{Reason: reasonPinRestored, Message: "the bucket had no pin on snapshot " + need.Group})
		}
	}
	return result, nil
}

// unpin drops the pin of a content that is being deleted. With the policy Retain, a failure does not
// delay the deletion, because that policy is the way out if the bucket is gone.
func (r *Contents) unpin(ctx context.Context, c *snapv1.VolumeSnapshotContent, h pvc.SnapshotHandle) error {
	r.failing.Delete(c.UID)
	if inventory.Managed(h.Name) || r.bucketURL(h.Class) == "" {
		return nil
	}
	in := r.Inventory(h.Namespace, h.Class)
	if c.Spec.DeletionPolicy == snapv1.VolumeSnapshotContentDelete {
		return in.UnpinForContent(ctx, h.Name, c.Name)
	}
	limited, cancel := context.WithTimeout(ctx, retainTimeout)
	defer cancel()
	if err := in.UnpinForContent(limited, h.Name, c.Name); err != nil && ctx.Err() == nil {
		r.event(ctx, c, rules.Event{Warning: true, Reason: reasonPinFailed,
			Message: fmt.Sprintf("snapshot %s stays pinned, so retention will not delete it: %.800s", h.Name, err)})
	}
	return ctx.Err()
}
