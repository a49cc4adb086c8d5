package backup

import (
	"context"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/internal/clock"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// InventoryEntry returns how the inventory identifies a volume.
func InventoryEntry(o v1alpha1.Volume) inventory.Volume {
	return inventory.Volume{Name: o.Name, ID: pack.Volume(o.UID), KeyID: o.KeyID}
}

// Inventory returns a client for the tenant's inventory in the volume's bucket.
func (v *Volume) Inventory() *inventory.Client {
	cfg, plugin, own := &v.s.cfg, v.s.cfg.Relay, v.claim.Object()
	c := &inventory.Client{Bucket: v.s.bucket, Tenant: cfg.Tenant,
		Key: inventory.KeysIn(cfg.KeyDir)}
	if plugin == nil {
		return c
	}
	class := func(string) string { return v.spec.Bucket.Class }
	c.Bucket = bucket.New(relay.NewClient(plugin.RelayAccess, class), bucket.Config{})
	c.Key = func(ctx context.Context, of inventory.Volume, wrapped [][]byte) ([]byte, error) {
		if string(of.ID) == own.UID {
			return plugin.Key(ctx, own.Name)
		}
		return plugin.SourceKey(ctx, own.Name, authority.Source{ID: string(of.ID), KeyID: of.KeyID, Wrapped: wrapped})
	}
	return c
}

// Register stores the volume's name and wrapped key in the bucket's inventory, and retries until it
// succeeds or ctx is canceled. Snapshots that are not part of a snapshot group depend on this
// entry. In a cluster only log shipping takes such snapshots.
func (v *Volume) Register(ctx context.Context) {
	use := v.spec.Bucket
	if v.s.bucket == nil || use.Class+use.RecoveryKey == "" || v.s.cfg.InCluster && v.spec.Ship == 0 {
		return
	}
	own, c := InventoryEntry(v.claim.Object()), v.Inventory()
	own.Name = v.claim.BucketName()
	for wait := time.Second; ; wait = min(2*wait, time.Minute) {
		err := c.Register(ctx, own, use.RecoveryKey)
		if err == nil || clock.Sleep(ctx, wait) != nil {
			return
		}
		v.s.cfg.Logger.Warn("cannot register the volume in the bucket for use with the recovery key, retrying", "volume", own.Name, "err", err)
	}
}
