// Package colddata releases what removed replicas and purged volumes still hold in a bucket: the pins
// of the replicas, and the cold data of the volumes.
//
// Each step changes the bucket first and the API object second, so an interrupted step is repeated.
// The package starts no goroutine. The caller decides when a step runs.
package colddata

import (
	"context"
	"fmt"
	"slices"

	semconv "go.opentelemetry.io/otel/semconv/v1.37.0"
	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// Config holds the dependencies of a Reconciler.
type Config struct {
	Live   client.Client
	Cached client.Reader
	State  func() *rules.State // returns the result of the latest pass
	// Inventory returns a client for a namespace's part of a bucket, given as a volume.BucketRef.
	Inventory func(namespace, class string) *inventory.Client
	Spans     *telemetry.Recorder
}

// Reconciler drops pins and deletes cold data. It keeps no state between calls.
type Reconciler struct{ cfg Config }

// New returns a Reconciler.
func New(cfg Config) *Reconciler { return &Reconciler{cfg} }

// PendingUnpins returns the keys for ReconcileUnpin: the volumes whose removed replicas still pin snapshots.
func PendingUnpins(s *rules.State) map[client.ObjectKey]bool {
	keys := map[client.ObjectKey]bool{}
	for _, o := range s.Volumes {
		if len(o.Status.Cold.Unpin) > 0 && s.ColdBucketKnown(o) {
			keys[client.ObjectKeyFromObject(o)] = true
		}
	}
	return keys
}

// PendingPurges returns the keys for ReconcilePurge: the tombstones of purged volumes that still have
// cold data.
func PendingPurges(s *rules.State) map[client.ObjectKey]bool {
	keys := map[client.ObjectKey]bool{}
	for _, m := range s.Tombstones {
		t, err := s.Tombstone(m)
		if err == nil && s.AwaitsColdPurge(t) {
			keys[client.ObjectKeyFromObject(m)] = true
		}
	}
	return keys
}

// ReconcileUnpin drops the pins that status.cold.unpin lists, and then removes them from the list.
func (r *Reconciler) ReconcileUnpin(ctx context.Context, key client.ObjectKey) (err error) {
	cached := &v1alpha1.VolumeObject{}
	if err := r.cfg.Cached.Get(ctx, key, cached); err != nil {
		return err
	}
	dropped := cached.Status.Cold.Unpin
	if len(dropped) == 0 {
		return nil
	}
	ctx, span := r.startSpan(ctx, "controller.unpin", cached)
	defer func() { telemetry.End(span, err) }()
	if err := r.dropPins(ctx, cached, dropped); err != nil {
		return fmt.Errorf("drop the pins of removed replicas of Volume %s/%s: %w", cached.Namespace, cached.Name, err)
	}
	var o v1alpha1.VolumeObject
	if err := r.cfg.Live.Get(ctx, key, &o); err != nil {
		return err
	}
	if o.UID != cached.UID {
		return nil
	}
	o.Status.Cold.Unpin = slices.DeleteFunc(o.Status.Cold.Unpin, func(id string) bool { return slices.Contains(dropped, id) })
	return r.cfg.Live.Update(ctx, &o)
}

func (r *Reconciler) dropPins(ctx context.Context, o *v1alpha1.VolumeObject, pins []string) error {
	inv, v := r.inventoryOf(o)
	source, err := inv.Open(ctx, v)
	if err != nil {
		return err
	}
	if err := source.DropReplicaPins(ctx, pins); err != nil {
		return err
	}
	if slices.Contains(pins, o.ID()) {
		if err := inv.ReleaseSource(ctx, v.ID); err != nil || !volume.ActivityOf(o).Is(volume.Inactive) {
			return err
		}
	}
	if o.Status.RestoredFrom != "" {
		return inv.ReleaseSourceOf(ctx, v.ID, pins)
	}
	return nil
}

// ReconcilePurge deletes a purged volume's cold data, and then unbinds its tombstone from the bucket.
func (r *Reconciler) ReconcilePurge(ctx context.Context, key client.ObjectKey) (err error) {
	m := &corev1.ConfigMap{}
	if err := r.cfg.Cached.Get(ctx, key, m); err != nil {
		return err
	}
	t, err := volume.ParseTombstone(m)
	if err != nil || !r.cfg.State().AwaitsColdPurge(t) {
		return err
	}
	ctx, span := r.startSpan(ctx, "controller.purge", t.Volume)
	defer func() { telemetry.End(span, err) }()
	inv, v := r.inventoryOf(t.Volume)
	if volume.ActivityOf(t.Volume).Is(volume.Inactive) { // Release leaves the catalog of another site alone
		err = r.dropPins(ctx, t.Volume, pinsOfSite(t.Volume))
	}
	if err == nil {
		err = inv.Release(ctx, v, t.Volume.Status.RestoredFrom != "")
	}
	if err == nil {
		err = inv.Retire(ctx) // the deletions that the volume's pins have delayed
	}
	if err != nil {
		return fmt.Errorf("delete the cold data of Volume %s/%s: %w", t.Volume.Namespace, t.Volume.Name, err)
	}
	t.Volume.Status.Cold = v1alpha1.ColdStatus{}
	return r.cfg.Live.Update(ctx, t.ConfigMap(m.ResourceVersion))
}

// pinsOfSite returns the IDs under which this cluster may have pinned the snapshots of a volume.
func pinsOfSite(o *v1alpha1.VolumeObject) []string {
	pins := append([]string{o.Status.Group}, o.Status.Cold.Unpin...)
	for _, m := range o.Status.Members {
		pins = append(pins, m.Replica)
	}
	for _, g := range o.Status.Garbage {
		pins = append(pins, g.Replica)
	}
	return pins
}

func (r *Reconciler) inventoryOf(o *v1alpha1.VolumeObject) (*inventory.Client, inventory.Volume) {
	inv := r.cfg.Inventory(o.Namespace, string(volume.ColdBucket(o.Status.Cold)))
	return inv, inventory.Volume{Name: o.Name, ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID}
}

func (r *Reconciler) startSpan(ctx context.Context, name string, o *v1alpha1.VolumeObject) (context.Context, trace.Span) {
	return r.cfg.Spans.Start(ctx, name,
		trace.WithAttributes(semconv.K8SNamespaceName(o.Namespace), telemetry.ObjectKey.String(o.Name)))
}
