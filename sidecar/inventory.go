package sidecar

import (
	"context"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

func listed(o v1alpha1.Volume) inventory.Volume {
	return inventory.Volume{Name: o.Name, ID: pack.Volume(o.UID), KeyID: o.KeyID}
}

// inventory is the tenant's, in the volume's bucket.
func (v *volume) inventory() *inventory.Client {
	cfg, plugin, own := &v.s.cfg, v.s.plugin(), v.currentObject()
	c := &inventory.Client{Bucket: v.s.snapshots.bucket, Tenant: cfg.Namespace,
		Key: inventory.KeysIn(strings.TrimPrefix(cfg.Keys, "file:"))}
	if !cfg.relayed() {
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

func (v *volume) currentObject() v1alpha1.Volume {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.object
}

// register puts the volume's name and wrapped key into the bucket, for snapshots that are not a group's. In a
// cluster only a shipped log has such.
func (v *volume) register(ctx context.Context) {
	use := v.spec.Bucket
	if v.s.snapshots.bucket == nil || use.Class+use.RecoveryKey == "" || v.s.cfg.held() && v.spec.Ship == 0 {
		return
	}
	own, c := listed(v.currentObject()), v.inventory()
	for wait := time.Second; ; wait = min(2*wait, time.Minute) {
		err := c.Register(ctx, own, use.RecoveryKey)
		if err == nil || pause(ctx, wait) != nil {
			return
		}
		v.s.cfg.Logger.Warn("the recovery key does not open this volume yet; trying again", "volume", own.Name, "err", err)
	}
}
