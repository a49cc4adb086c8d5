package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/authority"
)

const (
	// pollInterval is the period of the reconcile loop while work is pending, and idlePollInterval
	// the period otherwise.
	pollInterval     = 200 * time.Millisecond
	idlePollInterval = 10 * time.Second
)

// run is the reconcile loop. It returns when the Host is stopped.
func (h *Host) run() {
	var watching atomic.Bool
	if w, ok := h.cfg.Objects.(watcher); ok {
		h.work.Go(func() {
			err := w.Watch(h.ctx, func() {
				watching.Store(true)
				h.trigger()
			})
			if err != nil {
				h.cfg.Logger.Info("cannot watch Volume objects; polling instead", "err", err)
			}
		})
	}
	seen := map[string]uint64{}
	for h.ctx.Err() == nil {
		h.poll(h.ctx)
		pause := pollInterval
		if changed := h.wakeChanged(seen); !changed && watching.Load() && h.isIdle() {
			pause = idlePollInterval
		}
		select {
		case <-h.ctx.Done():
		case <-time.After(pause):
		case <-h.triggered:
		}
	}
}

func (h *Host) poll(ctx context.Context) {
	err := h.volumes.refresh(ctx)
	if ctx.Err() != nil {
		return
	}
	h.errs.report("", err)
	h.applyView()
	h.reopenSpent()
	h.errs.forget(h.volumes.prune())
	all := h.volumes.list()
	if err == nil {
		h.volumes.reconciled.Store(true)
	}
	for i := range all {
		if o := &all[i]; h.cfg.concerns(o) {
			h.errs.report(o.Name, h.reconcileVolume(ctx, o))
		}
	}
	h.closeRemoved()
	h.announceShared(all)
	if h.cfg.Cluster != nil {
		h.park(h.cfg.Cluster.View())
	}
	if err == nil && time.Since(h.lastForget) > forgetInterval {
		h.forgetRemoved()
		h.lastForget = time.Now()
	}
}

// volumeTimeout limits how long one volume may wait for the API server, because the other volumes
// are not reconciled in the meantime.
const volumeTimeout = 3 * time.Second

// reconcileVolume creates, opens or repairs the local members of one volume.
func (h *Host) reconcileVolume(ctx context.Context, o *v1alpha1.Volume) error {
	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()
	h.openDisksOf(o)
	if h.needsReplica(o) {
		joined, err := h.joiner.join(ctx, o.Name, nil)
		if err != nil {
			return err
		}
		*o = joined
	}
	if o.Phase == v1alpha1.VolumePending || h.cfg.Owns(o.Name) && !h.opener.hasOwner(o.Name) {
		return nil
	}
	var errs []error
	for _, m := range slices.Clone(o.Members) { // the calls below may replace *o
		if m.Node != h.cfg.Node || m.Lost {
			continue
		}
		if h.cfg.Disks.Lookup(m.Disk) != nil {
			errs = append(errs, h.serve(ctx, o, &m))
		} else {
			errs = append(errs, h.repairDisk(ctx, o, &m))
		}
	}
	return errors.Join(errs...)
}

// openDisksOf opens the disk directories that a volume needs on this node: the directory for a new
// replica and, in dev mode, those of existing members. It skips directories that another process
// has locked.
func (h *Host) openDisksOf(o *v1alpha1.Volume) {
	names := []string{h.cfg.hostDisk(o)}
	if h.cfg.Cluster != nil && h.cfg.Keeper {
		names = new(h.cfg.Cluster.Assigned(o.Name)).Disks()
	}
	servesMembers := h.cfg.Cluster == nil && (h.cfg.Owns(o.Name) || h.cfg.Keeper || o.KeeperOwned())
	for i := range o.Members {
		if m := &o.Members[i]; servesMembers && m.Node == h.cfg.Node && !m.Lost && !slices.Contains(names, m.Disk) {
			names = append(names, m.Disk)
		}
	}
	for _, name := range names {
		if name == "" || h.cfg.Disks.Lookup(name) != nil || !h.volumes.isUnreserved(name) {
			continue
		}
		err := h.cfg.Disks.TryOpen(name)
		h.errs.reportInUse(name, err)
		if errors.Is(err, diskdir.ErrInUse) {
			err = nil // another sidecar on this node serves the directory
		}
		h.errs.report("disk directory "+name, err)
	}
}

// needsReplica reports whether this process must create a replica of the volume.
func (h *Host) needsReplica(o *v1alpha1.Volume) bool {
	if !slices.Contains(o.Nodes, h.cfg.Node) || o.Survivor != "" || o.MajorityLost() || h.cfg.awaitsOwner(o) {
		return false
	}
	for i := range o.Members {
		if m := &o.Members[i]; m.Node == h.cfg.Node && !m.Lost && m.Witness == h.cfg.witnessHere(o) && !h.cfg.changesDisk(o, m) {
			return false
		}
	}
	if h.cfg.Owns(o.Name) {
		return o.Phase != v1alpha1.VolumePending // while Pending, JoinOwn joins and records the key ID
	}
	// In a cluster, a keeper's view omits a volume while the volume's pod is on this node.
	leftToPod := o.OwnerNode == h.cfg.Node && (h.cfg.Cluster == nil && !o.KeeperOwned() || o.Phase == v1alpha1.VolumePending)
	return !leftToPod && h.cfg.Disks.Lookup(h.cfg.hostDisk(o)) != nil
}

// serve opens a local member if necessary, and updates the Volume object with the member's address
// and rebuild progress.
func (h *Host) serve(ctx context.Context, o *v1alpha1.Volume, m *v1alpha1.Member) error {
	id, err := diskdir.ParseID(m.Replica)
	if err != nil {
		return fmt.Errorf("invalid replica ID in the Volume object: %w", err)
	}
	net, err := h.peers.open(h.ctx)
	if err != nil {
		return err
	}
	if h.cfg.Cluster == nil && (m.Pod != h.cfg.Pod || m.Address != net.Addr()) {
		changed, err := h.register(ctx, o.Name, m.Replica, net.Addr())
		if err != nil {
			return err
		}
		*o = changed
	}
	r := h.startReplica(o, id, m.Disk)
	st := r.status()
	if o.Survivor == m.Replica && st.WentAlone {
		_, err := h.volumes.modify(ctx, o.Name, func(o *v1alpha1.Volume) error {
			if o.Survivor != id.String() {
				return authority.ErrUnchanged
			}
			o.Survivor = ""
			return nil
		})
		return errors.Join(st.Err, err)
	}
	if now := m.Filled && !st.Unfilled || st.Filled; m.Role == v1alpha1.RoleLearner && now != m.Filled && o.Phase == v1alpha1.VolumeReady {
		_, err := h.volumes.modify(ctx, o.Name, func(o *v1alpha1.Volume) error {
			m := o.Member(id.String())
			if m == nil || m.Role != v1alpha1.RoleLearner || m.Filled == now {
				return authority.ErrUnchanged
			}
			m.Filled = now
			return nil
		})
		return errors.Join(st.Err, err)
	}
	if st.Err != nil {
		return h.repair(ctx, o, r, st.Err)
	}
	return nil
}

// register records in the Volume object that this process serves a member.
func (h *Host) register(ctx context.Context, volume, replica, address string) (v1alpha1.Volume, error) {
	return h.volumes.modify(ctx, volume, func(o *v1alpha1.Volume) error {
		m := o.Member(replica)
		if m == nil {
			return authority.ErrUnchanged
		}
		m.Pod, m.Address = h.cfg.Pod, address
		return nil
	})
}

// startReplica returns the Replica with the given ID. It starts to open the replica in the
// background if there was no previous attempt or a retry is due.
func (h *Host) startReplica(o *v1alpha1.Volume, id diskdir.ID, disk string) *Replica {
	h.replicas.mu.Lock()
	defer h.replicas.mu.Unlock()
	if r := h.replicas.byID[id]; r != nil && !r.shouldRetry() {
		return r
	}
	what := opening{object: o.Clone(), disk: h.cfg.Disks.Lookup(disk)}
	r := &Replica{volume: o.Name, id: id, path: what.disk.Dir.ReplicaPath(id), done: make(chan struct{})}
	if m := what.object.Member(id.String()); m != nil {
		r.witness = m.Witness
	}
	r.disk, r.survivor = what.disk, o.Survivor == id.String()
	h.joiner.unjoined.Delete(id)
	h.replicas.byID[id] = r
	h.work.Go(func() {
		defer close(r.done)
		var group hostedGroup
		var keys *seal.Keys
		var err error
		if !r.witness { // a witness has no key and needs none
			keys, err = h.opener.keys(h.ctx, &what.object)
		}
		if what.keys = keys; err == nil {
			group, err = h.opener.openReplica(h.ctx, r, what)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.group, r.keys, r.err, r.failed = group, keys, err, time.Now()
	})
	return r
}

// closeRemoved closes the replicas that are no longer members. Their directories are kept, because
// a missing member is not sufficient reason to delete data.
func (h *Host) closeRemoved() {
	h.replicas.mu.Lock()
	var gone []*Replica
	for id, r := range h.replicas.byID {
		if o, _ := h.volumes.get(r.volume); o.Member(id.String()) == nil && !h.cfg.Owns(r.volume) {
			gone = append(gone, r)
			delete(h.replicas.byID, id)
		}
	}
	h.replicas.mu.Unlock()
	for _, r := range gone {
		h.cfg.Logger.Info("closing a replica that was removed from its volume; its directory is kept", "volume", r.volume, "replica", r.id.String())
		if err := r.Close(); err != nil {
			h.cfg.Logger.Error("cannot close replica", "volume", r.volume, "replica", r.id.String(), "err", err)
		}
	}
}

// forgetInterval is how often the disk directories are scanned for replicas that are no longer
// members.
const forgetInterval = 5 * time.Second

// forgetRemoved lets the journals of the open disk directories be truncated past the records of
// replicas that are no longer members.
func (h *Host) forgetRemoved() {
	h.joiner.mu.Lock() // a replica that is being created is not a member yet
	defer h.joiner.mu.Unlock()
	for _, d := range h.cfg.Disks.List() {
		infos, err := d.Dir.Replicas()
		if err != nil {
			continue
		}
		for _, info := range infos {
			o, known := h.volumes.get(info.Volume)
			_, unjoined := h.joiner.unjoined.Load(info.Replica)
			left := known && !unjoined && o.UsesReplicaGroup() && o.UID == info.VolumeUID && o.Phase == v1alpha1.VolumeReady && o.Member(info.Replica.String()) == nil
			if (left || h.hasLeft(info)) && !h.replicas.has(info.Replica) {
				if err := d.Disk.Forget(info); err != nil {
					h.cfg.Logger.Warn("cannot mark a removed replica as no longer needing the journal, retrying",
						"volume", info.Volume, "replica", info.Replica.String(), "err", err)
				}
			}
		}
	}
}

// wakeChanged wakes each replica group whose Volume object has a different generation than seen
// records. It reports whether there was such a group.
func (h *Host) wakeChanged(seen map[string]uint64) (changed bool) {
	for _, r := range h.replicas.list() {
		o, _ := h.volumes.get(r.volume)
		if g, ok := r.open().(*peerGroup); ok && seen[r.id.String()] != o.Generation {
			seen[r.id.String()], changed = o.Generation, true
			g.Wake()
		}
	}
	return changed
}

// isIdle reports whether only a change to a Volume object or a replica failure can cause new work.
// That is the case if nothing is failing, and every volume on this node has only voters and its
// local members are open in this process.
func (h *Host) isIdle() bool {
	return !h.errs.failing() && !slices.ContainsFunc(h.volumes.list(), func(o v1alpha1.Volume) bool {
		return h.cfg.concerns(&o) && !h.servesVoters(&o)
	})
}

func (h *Host) servesVoters(o *v1alpha1.Volume) (some bool) {
	for _, m := range o.Members {
		if m.Role != v1alpha1.RoleVoter || m.Lost {
			return false
		}
		if m.Node != h.cfg.Node {
			continue
		}
		if id, err := diskdir.ParseID(m.Replica); err != nil || h.replicas.peerGroup(uint64(id)) == nil {
			return false
		}
		some = true
	}
	return some && o.Phase == v1alpha1.VolumeReady && o.Survivor == ""
}
