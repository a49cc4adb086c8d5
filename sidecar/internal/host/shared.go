package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/replication/transport"
	transition "github.com/remora-storage/remora/volume"
)

// No pod's sidecar owns a volume with remote mounts. The Host serves its replicas like any others, and the
// methods below let the process own the volume, or connect to its owner.

// announceShared passes the shared volumes that have or need a replica on this node to Config.Shared,
// and those that are being reverted.
func (h *Host) announceShared(all []v1alpha1.Volume) {
	var names []string
	for i := range all {
		if o := &all[i]; o.KeeperOwned() && (h.cfg.concerns(o) || o.OwnerNode == h.cfg.Node) || transition.OwnedForRevert(o) && h.cfg.Keeper {
			names = append(names, o.Name)
		}
	}
	if h.cfg.Shared != nil {
		h.cfg.Shared(names)
	}
}

// CreatesFirst reports whether this process must create the replica that decides the key of a new
// shared volume, or restores it.
func (h *Host) CreatesFirst(o *v1alpha1.Volume) bool {
	return o.Phase == v1alpha1.VolumePending && o.OwnerNode == h.cfg.Node && transition.WantedOn(o, h.cfg.Node) &&
		!transition.HasMember(o, h.cfg.Node) && (h.cfg.Cluster != nil || h.cfg.Disks.Lookup(h.cfg.hostDisk(o)) != nil)
}

// JoinFirst creates that replica, empty, and records keyID in the Volume object.
func (h *Host) JoinFirst(ctx context.Context, volume, keyID string) error {
	_, err := h.joiner.join(ctx, volume, func(o *v1alpha1.Volume) error { return decideKey(o, keyID) })
	h.trigger()
	return err
}

// Observe adds a version of a Volume object to the cache, unless a newer one is there.
func (h *Host) Observe(o v1alpha1.Volume) { h.volumes.put(o) }

// Open returns the open replicas of a volume, including a witness.
func (h *Host) Open(volume string) []*Replica {
	return slices.DeleteFunc(h.replicas.list(), func(r *Replica) bool { return r.volume != volume || r.Group() == nil })
}

// Reopen closes a replica soon and opens it again. A replica can have only one owner in its lifetime.
func (h *Host) Reopen(r *Replica, why error) {
	r.spent.CompareAndSwap(nil, &why)
	h.trigger()
}

// reopenSpent carries out Reopen.
func (h *Host) reopenSpent() {
	for _, r := range h.replicas.list() {
		if why := r.spent.Load(); why != nil && h.replicas.has(r.id) {
			h.reopen(r, *why)
		}
	}
}

// OwnerAddresses returns where the replicas of a shared volume are served. One of them is its owner.
func (h *Host) OwnerAddresses(volume string) (addresses []string) {
	if h.cfg.Cluster != nil {
		return h.cfg.Cluster.View().Shared[volume]
	}
	o, _ := h.volumes.get(volume)
	for _, m := range o.Members {
		if m.Address != "" && !m.Lost && !m.Witness {
			addresses = append(addresses, m.Address)
		}
	}
	return addresses
}

// DialOwner connects to one of the OwnerAddresses.
func (h *Host) DialOwner(ctx context.Context, address string) (transport.Stream, error) {
	if _, err := h.peers.open(h.ctx); err != nil {
		return transport.Stream{}, err
	}
	s, err := h.peers.transport().DialStream(ctx, address)
	if err == nil && h.cfg.Cluster != nil && !s.Peer().Keeper { // a pod may have taken over the address
		_ = s.Close()
		err = fmt.Errorf("%s is not a keeper", s.Peer())
	}
	return s, err
}
