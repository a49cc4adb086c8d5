package sidecar

import (
	"errors"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/sidecar/authority"
	"github.com/remora-storage/remora/sidecar/replication"
	"github.com/remora-storage/remora/volume/health"
)

// A directory may hold replicas that its server is not to serve: of a volume that was deleted and may come
// back, that the pod has no more, or that has left this node. Each would keep the journal, which all share,
// from getting shorter. So those that have left are forgotten, and the others are parked: open without peers
// or a clock, to make checkpoints.

// park does that for a view.
func (h *host) park(view *authority.View) {
	for id, r := range h.parked {
		if !slices.ContainsFunc(view.Parked, func(v authority.Assigned) bool { return v.Member(id.String()) != nil }) {
			h.say("parked "+id.String(), r.close())
			delete(h.parked, id)
		}
	}
	for _, v := range view.Parked {
		for _, m := range v.Members {
			id, err := diskdir.ParseID(m.Replica)
			if d := h.disks.served(m.Disk); err == nil && d != nil && h.parked[id] == nil && !h.isHosted(id) {
				h.parkOne(&v.Volume, &hosted{volume: v.Name, id: id, witness: m.Witness, disk: d, done: make(chan struct{})})
			}
		}
	}
}

func (h *host) parkOne(o *v1alpha1.Volume, r *hosted) {
	close(r.done)
	group, err := h.openParked(o, r)
	switch {
	case err == nil:
		r.group, h.parked[r.id] = &peerGroup{Group: group}, r
	case errors.Is(err, replication.ErrOpenedBefore) && h.cfg.Keeper:
		h.reopen(r, err)
	default:
		h.parked[r.id] = r
		h.cfg.Logger.Error("a replica that nobody uses cannot be opened, and the journal is kept for it",
			"replica", r.id.String(), "disk", r.disk.name, "err", err)
	}
}

func (h *host) openParked(o *v1alpha1.Volume, r *hosted) (_ *replication.Group, err error) {
	cfg := replication.GroupConfig{Logger: h.cfg.Logger.With("replica", r.id.String())}
	if !r.witness {
		if cfg.Keys, err = h.keys(o); err != nil {
			return nil, err
		}
	}
	if cfg.Replica, err = r.disk.openReplica(o, r.id, r.witness); err != nil {
		return nil, err
	}
	cfg.Peers = h.peersOf(o.Name, cfg.Replica)
	cfg.Peers.Tick, cfg.Peers.Witness = -1, r.witness
	group, err := r.disk.disk.OpenGroup(cfg)
	if err != nil {
		return nil, errors.Join(err, cfg.Replica.Close())
	}
	return group, nil
}

// hasLeft tells whether the node plugin says of a replica that it is never opened again.
func (h *host) hasLeft(info diskdir.ReplicaInfo) bool {
	return h.cluster != nil && h.parked[info.Replica] == nil &&
		slices.Contains(h.cluster.view.Load().Left, health.ReplicaKey(info.VolumeUID, info.Replica.String()))
}
