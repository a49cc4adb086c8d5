package backup

import (
	"context"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// InventoryEntry returns how the inventory identifies a volume.
func InventoryEntry(o v1alpha1.Volume) inventory.Volume {
	return inventory.Volume{Name: o.Name, ID: pack.Volume(o.UID), KeyID: o.KeyID}
}

// Inventory returns a client for the tenant's inventory in the volume's bucket.
func (v *Volume) Inventory() *inventory.Client {
	cfg, plugin, own := &v.s.cfg, v.s.cfg.Relay, v.binding.Object()
	c := &inventory.Client{Bucket: v.s.bucket, Tenant: cfg.Tenant,
		Key: inventory.KeysIn(cfg.KeyDir)}
	if plugin == nil {
		return c
	}
	c.Bucket = v.s.bucketFor(v.binding.Name())
	c.Key = func(ctx context.Context, of inventory.Volume, wrapped [][]byte) ([]byte, error) {
		if string(of.ID) == own.UID {
			return plugin.Key(ctx, own.Name)
		}
		return plugin.SourceKey(ctx, own.Name, podsocket.Source{ID: string(of.ID), KeyID: of.KeyID, Wrapped: wrapped})
	}
	c.Admit = func(ctx context.Context, of inventory.Volume) (err error) {
		if string(of.ID) != own.UID {
			_, err = plugin.SourceKey(ctx, own.Name, podsocket.Source{ID: string(of.ID), NamespaceUID: of.Owner.NamespaceUID})
		}
		return err
	}
	return c
}

// Register stores the volume's name and wrapped key in the bucket's inventory, and retries until it
// succeeds or ctx is canceled. Snapshots that are not part of a snapshot group depend on this
// entry. In a cluster, only log shipping needs it from the start.
func (v *Volume) Register(ctx context.Context) {
	use := v.spec.Bucket
	if v.s.bucket == nil || use.Class+use.RecoveryKey == "" || v.s.cfg.InCluster && v.spec.Ship == 0 {
		return
	}
	retry := backoff.Exponential{First: time.Second, Max: time.Minute, Jitter: true}
	for {
		err := v.register(ctx)
		if err == nil || !retry.Wait(ctx) {
			return
		}
		v.s.cfg.Logger.Warn("cannot register the volume in the bucket for use with the recovery key, retrying",
			"volume", v.binding.BucketName(), "err", err)
	}
}

func (v *Volume) register(ctx context.Context) error {
	if v.registered.Load() {
		return nil
	}
	own := InventoryEntry(v.binding.Object())
	own.Name = v.binding.BucketName()
	err := v.Inventory().Register(ctx, own, v.spec.Bucket.RecoveryKey)
	if err == nil {
		v.registered.Store(true)
	}
	return err
}
