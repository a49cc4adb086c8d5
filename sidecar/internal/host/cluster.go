package host

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/podsocket"
)

// applyView acts on the node plugin's view in a cluster. A keeper closes the disk directories that
// are no longer assigned to it, and a pod's sidecar keeps its connections to the keepers open.
func (h *Host) applyView() {
	if h.cfg.Cluster == nil || !h.cfg.Cluster.HasView() {
		return
	}
	view := h.cfg.Cluster.View()
	h.cfg.Disks.LimitSpace(view.KeepFree, view.OverShare)
	h.cfg.Disks.SetFormat(view.DiskFormat)
	if h.cfg.Background != nil {
		h.cfg.Background.SetRate(view.BackgroundRate)
	}
	if h.cfg.Keeper {
		gone := func(disk string) bool {
			return !slices.ContainsFunc(view.Volumes, func(v podsocket.Assigned) bool { return slices.Contains(v.Disks(), disk) })
		}
		h.cfg.Disks.ForgetCorruption(gone)
		for _, d := range h.cfg.Disks.List() {
			if gone(d.Name) {
				h.release(d)
			}
		}
	}
	if len(view.Keepers) > 0 {
		_, err := h.peers.open(h.ctx)
		h.errs.report("network", err)
	}
	if net := h.peers.transport(); net != nil && !h.cfg.Keeper {
		unknown := func(addr string) bool { return addr == "" }
		net.KeepInTouch(slices.DeleteFunc(slices.Collect(maps.Values(view.Keepers)), unknown))
	}
	for _, r := range h.replicas.list() {
		h.applyViewToReplica(r)
	}
}

func (h *Host) applyViewToReplica(r *Replica) {
	o, _ := h.volumes.get(r.volume)
	assigned := h.cfg.Cluster.Assigned(r.volume)
	switch {
	case o.Survivor == r.id.String() && !r.survivor:
		h.reopen(r, fmt.Errorf("volume %s continues with only this replica after accept-loss", r.volume))
	case h.cfg.Owns(r.volume) && o.UsesReplicaGroup() && assigned.Name == "":
		h.fail(fmt.Errorf("another pod has taken over volume %s", r.volume))
	case h.cfg.Owns(r.volume) && o.UsesReplicaGroup() && o.Member(r.id.String()) == nil:
		h.fail(fmt.Errorf("replica %s was removed from volume %s and will be replaced by a new replica", r.id, r.volume))
	default:
		h.verifyOnce(r, assigned.Verify)
	}
}

// reopen arranges for a replica to be opened again. A journal is read only once, so a keeper in a
// cluster reopens the whole disk directory. Any other process restarts, because a pod's sidecar has
// file systems open on the directory.
func (h *Host) reopen(r *Replica, why error) {
	if h.cfg.Cluster == nil || !h.cfg.Keeper {
		h.fail(why)
		return
	}
	h.cfg.Logger.Warn("reopening disk directory", "disk", r.disk.Name, "err", why)
	h.release(r.disk)
	h.trigger()
}

// release closes a disk directory and its replicas. A replica that is the Raft leader transfers
// leadership first.
func (h *Host) release(d *disks.Directory) {
	var closing errgroup.Group
	in := slices.DeleteFunc(slices.AppendSeq(h.replicas.list(), maps.Values(h.parked)), func(r *Replica) bool { return r.disk != d })
	for _, r := range in {
		closing.Go(r.Close)
	}
	err := closing.Wait()
	h.lostClosing.Wait()
	for _, r := range in {
		h.replicas.remove(r.id)
		delete(h.parked, r.id)
	}
	if err := errors.Join(err, h.cfg.Disks.Release(d)); err != nil {
		h.cfg.Logger.Error("cannot close disk directory cleanly; the next process to open it replays the journal",
			"disk", d.Name, "err", err)
	}
	h.cfg.Logger.Info("closed and unlocked disk directory", "disk", d.Name)
}
