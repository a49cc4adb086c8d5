package datasource

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
)

// repinEvery is how often the pins that package needs asks for are compared with the bucket.
const repinEvery = time.Minute

// Reasons of the events about pins.
const (
	reasonPinRestored = "PinRestored"
	reasonPinFailed   = "PinFailed"
)

// ownPin is the ID of the controller's pin. See pack.OriginPin for those of the replicas.
func ownPin(o *v1alpha1.VolumeObject) string { return "source/" + o.ID() }

// pin protects the snapshot in status.source, and then lets the claim bind.
func (r *Volumes) pin(ctx context.Context, o *v1alpha1.VolumeObject) error {
	source, cold := o.Status.Source, o.Status.Cold
	// The class may already name another bucket. The pin must be in the one that the Volume records.
	cold.Class, cold.Bucket = o.Spec.Class, r.bucketURL(o.Spec.Class)
	catalog, err := r.Inventory(o.Namespace, string(volume.ColdBucket(cold))).OpenListed(ctx, pack.Volume(source.ID))
	if err == nil {
		err = catalog.PinForever(ctx, pack.Number(source.Number), ownPin(o), o.Spec.Claim)
	}
	if err != nil {
		return fmt.Errorf("protect the snapshot from deletion: %w", err)
	}
	o.Spec.From, o.Status.Cold = fmt.Sprintf("%s@%d", source.ID, source.Number), cold
	return r.update(ctx, o, o.Volume())
}

// repin restores the pin on a volume's source if it was lost with a catalog, and reports a failure as
// an event. from contains only that Volume, or its tombstone.
func (r *Volumes) repin(ctx context.Context, o *v1alpha1.VolumeObject, from needs.Objects) error {
	if o.Status.Source.ID == "" {
		return nil
	}
	for _, need := range needs.Derive(from).Snapshots {
		if need.Revert { // package revert maintains that pin
			continue
		}
		in := r.Inventory(need.Namespace, need.Class)
		added, err := in.EnsurePin(ctx, pack.Volume(need.Volume), pack.Number(need.Number), ownPin(o), o.Spec.Claim)
		if err != nil {
			err = fmt.Errorf("cannot confirm the pin on the snapshot that the volume reads: %w", err)
			r.warn(ctx, o, reasonPinFailed, err)
			return err
		}
		if added {
			r.event(ctx, o, rules.Event{Reason: reasonPinRestored,
				Message: fmt.Sprintf("the bucket had lost the pin on the snapshot of %v, which the volume reads", o.Status.Source)})
		}
	}
	return nil
}

// unpin drops the controller's pin on a volume's source, and those of its replicas, which may be gone.
func (r *Volumes) unpin(ctx context.Context, o *v1alpha1.VolumeObject) error {
	source := o.Status.Source
	catalog, err := r.Inventory(o.Namespace, o.Spec.Class).OpenListed(ctx, pack.Volume(source.ID))
	if err == nil {
		err = catalog.UnpinMatching(ctx, pack.Number(source.Number), func(pin string) bool {
			return pin == ownPin(o) || pack.IsOriginPin(pin, pack.Volume(o.ID()))
		})
	}
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	}
	return err
}
