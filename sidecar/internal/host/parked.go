package host

import (
	"errors"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume/health"
)

// A disk directory may hold replicas that its process must not serve: the volume was deleted but
// may be recovered, the pod no longer uses the volume, or the replica has moved off this node. Each
// such replica would prevent truncation of the shared journal. So the journal forgets replicas that
// have left for good, and the others are parked: opened without peers or Raft ticks, only to write
// checkpoints.

// park opens the replicas that the view lists as parked, and closes those that it no longer lists.
func (h *Host) park(view *podsocket.View) {
	for id, r := range h.parked {
		if !slices.ContainsFunc(view.Parked, func(v podsocket.Assigned) bool { return v.Member(id.String()) != nil }) {
			h.errs.report("parked "+id.String(), r.Close())
			delete(h.parked, id)
		}
	}
	for _, v := range view.Parked {
		for _, m := range v.Members {
			id, err := diskdir.ParseID(m.Replica)
			if d := h.cfg.Disks.Lookup(m.Disk); err == nil && d != nil && h.parked[id] == nil && !h.replicas.has(id) {
				h.parkOne(&v.Volume, &Replica{volume: v.Name, id: id, witness: m.Witness, disk: d, done: make(chan struct{})})
			}
		}
	}
}

func (h *Host) parkOne(o *v1alpha1.Volume, r *Replica) {
	close(r.done)
	group, err := h.opener.openParked(h.ctx, o, r)
	switch {
	case err == nil:
		r.group, h.parked[r.id] = &peerGroup{Group: group}, r
	case errors.Is(err, replication.ErrOpenedBefore) && h.cfg.Keeper:
		h.reopen(r, err)
	default:
		h.parked[r.id] = r
		h.cfg.Logger.Error("cannot open an unused replica to checkpoint it; the shared journal cannot be truncated",
			"replica", r.id.String(), "disk", r.disk.Name, "err", err)
	}
}

// hasLeft reports whether the node plugin lists a replica as one that will never be opened again.
func (h *Host) hasLeft(info diskdir.ReplicaInfo) bool {
	return h.cfg.Cluster != nil && h.parked[info.Replica] == nil &&
		slices.Contains(h.cfg.Cluster.View().Left, health.ReplicaKey(info.VolumeUID, info.Replica.String()))
}
