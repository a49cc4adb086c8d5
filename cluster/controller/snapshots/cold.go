package snapshots

import (
	"context"
	"fmt"
	"slices"

	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// pendingUnpins returns the volumes whose removed replicas still pin snapshots.
func pendingUnpins(s *rules.State) map[client.ObjectKey]bool {
	keys := map[client.ObjectKey]bool{}
	for _, o := range s.Volumes {
		if len(o.Status.Cold.Unpin) > 0 && s.ColdBucketKnown(o) {
			keys[client.ObjectKeyFromObject(o)] = true
		}
	}
	return keys
}

// pendingPurges returns the tombstones of purged volumes that still have cold data.
func pendingPurges(s *rules.State) map[client.ObjectKey]bool {
	keys := map[client.ObjectKey]bool{}
	for _, m := range s.Tombstones {
		if t, err := volume.ParseTombstone(m); err == nil && s.AwaitsColdPurge(t) {
			keys[client.ObjectKeyFromObject(m)] = true
		}
	}
	return keys
}

func (r *runner) coldInventory(o *v1alpha1.VolumeObject) (*inventory.Client, inventory.Volume) {
	return r.inventory(location{o.Namespace, string(volume.ColdBucket(o.Status.Cold))}),
		inventory.Volume{Name: o.Name, ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID}
}

// unpin drops the pins that status.cold.unpin lists, and then removes them from the list.
func (r *runner) unpin(ctx context.Context, key client.ObjectKey) (err error) {
	cached := &v1alpha1.VolumeObject{}
	if err := r.Cached.Get(ctx, key, cached); err != nil || len(cached.Status.Cold.Unpin) == 0 {
		return err
	}
	ctx, span := r.Spans.Start(ctx, "controller.unpin", trace.WithAttributes(describe(cached)...))
	defer func() { telemetry.End(span, err) }()
	inv, v := r.coldInventory(cached)
	dropped := cached.Status.Cold.Unpin
	source, err := inv.Open(ctx, v)
	if err == nil {
		err = source.DropReplicaPins(ctx, dropped)
	}
	if err == nil && slices.Contains(dropped, cached.ID()) {
		err = inv.ReleaseSource(ctx, v.ID)
	}
	if err != nil {
		return fmt.Errorf("drop the pins of removed replicas of Volume %s/%s: %w", cached.Namespace, cached.Name, err)
	}
	var o v1alpha1.VolumeObject
	if err := r.Live.Get(ctx, client.ObjectKeyFromObject(cached), &o); err != nil || o.UID != cached.UID {
		return err
	}
	o.Status.Cold.Unpin = slices.DeleteFunc(o.Status.Cold.Unpin, func(id string) bool { return slices.Contains(dropped, id) })
	return r.Live.Update(ctx, &o)
}

// purge deletes a purged volume's cold data, and then unbinds its tombstone from the bucket.
func (r *runner) purge(ctx context.Context, key client.ObjectKey) (err error) {
	m := &corev1.ConfigMap{}
	if err := r.Cached.Get(ctx, key, m); err != nil {
		return err
	}
	t, err := volume.ParseTombstone(m)
	if err != nil || !r.State().AwaitsColdPurge(t) {
		return err
	}
	ctx, span := r.Spans.Start(ctx, "controller.purge", trace.WithAttributes(describe(t.Volume)...))
	defer func() { telemetry.End(span, err) }()
	inv, v := r.coldInventory(t.Volume)
	if err := inv.Release(ctx, v, t.Volume.Status.RestoredFrom != ""); err != nil {
		return fmt.Errorf("delete the cold data of Volume %s/%s: %w", t.Volume.Namespace, t.Volume.Name, err)
	}
	t.Volume.Status.Cold = v1alpha1.ColdStatus{}
	return r.Live.Update(ctx, t.ConfigMap(m.ResourceVersion))
}
