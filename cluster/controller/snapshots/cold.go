package snapshots

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// releaseCold starts a worker for each volume whose removed replicas still pin snapshots, and for
// each purged volume that still has cold data.
func (r *runner) releaseCold(ctx context.Context, s *rules.State, wanted map[any]bool) {
	for _, o := range s.Volumes {
		if len(o.Status.Cold.Unpin) > 0 && s.ColdBucketKnown(o) {
			wanted[o.UID] = true
			r.start(ctx, o.UID, func(ctx context.Context) error { return r.unpin(ctx, o) })
		}
	}
	for _, m := range s.Tombstones {
		if t, err := volume.ParseTombstone(m); err == nil && s.AwaitsColdPurge(t) {
			wanted[m.UID] = true
			r.start(ctx, m.UID, func(ctx context.Context) error { return r.purge(ctx, m, t) })
		}
	}
}

func (r *runner) coldInventory(o *v1alpha1.VolumeObject) (*inventory.Client, inventory.Volume) {
	return r.inventory(location{o.Namespace, string(volume.ColdBucket(o.Status.Cold))}),
		inventory.Volume{Name: o.Name, ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID}
}

// unpin drops the pins that status.cold.unpin lists, and then removes them from the list.
func (r *runner) unpin(ctx context.Context, cached *v1alpha1.VolumeObject) (err error) {
	span := r.Spans.Call("controller.unpin", "")
	span.Set("k8s.namespace.name", cached.Namespace)
	span.Set("remora.object", cached.Name)
	defer func() { span.End(err != nil) }()
	inv, v := r.coldInventory(cached)
	dropped := cached.Status.Cold.Unpin
	source, err := inv.Open(ctx, v)
	if err == nil {
		err = source.DropReplicaPins(ctx, dropped)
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
func (r *runner) purge(ctx context.Context, m *corev1.ConfigMap, t volume.Tombstone) (err error) {
	span := r.Spans.Call("controller.purge", "")
	span.Set("k8s.namespace.name", t.Volume.Namespace)
	span.Set("remora.object", t.Volume.Name)
	defer func() { span.End(err != nil) }()
	inv, v := r.coldInventory(t.Volume)
	if err := inv.Release(ctx, v, t.Volume.Status.RestoredFrom != ""); err != nil {
		return fmt.Errorf("delete the cold data of Volume %s/%s: %w", t.Volume.Namespace, t.Volume.Name, err)
	}
	t.Volume.Status.Cold = v1alpha1.ColdStatus{}
	return r.Live.Update(ctx, t.ConfigMap(m.ResourceVersion))
}
