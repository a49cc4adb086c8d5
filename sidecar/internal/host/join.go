package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/failure"
	transition "github.com/remora-storage/remora/volume"
)

// joiner creates empty replicas and adds them to their Volume objects.
type joiner struct {
	cfg     *Config
	volumes *volumeCache

	// mu is held from the creation of a replica until the Volume object lists the replica.
	mu sync.Mutex
	// unjoined holds the IDs of empty replicas for which the update of the Volume object failed. The
	// next attempt reuses them.
	unjoined sync.Map
}

// join creates an empty replica and adds it to the Volume object as a member. The optional function
// also changes the object in the same update. If the object no longer needs the replica by then,
// join deletes the replica, which is safe because it is empty and unlisted.
func (j *joiner) join(ctx context.Context, volume string, also func(*v1alpha1.Volume) error) (v1alpha1.Volume, error) {
	j.mu.Lock() // JoinOwn and the reconcile loop both call join
	defer j.mu.Unlock()
	o, err := j.cfg.Objects.Get(ctx, volume)
	if err != nil {
		return o, err
	}
	disk, err := j.diskForNew(ctx, &o)
	if err != nil {
		return o, err
	}
	witness := j.cfg.witnessHere(&o)
	may := func(o *v1alpha1.Volume) error {
		if also != nil {
			if err := also(o); err != nil {
				return err
			}
		}
		if err := j.mayJoin(o, disk.Name); err != nil {
			return err
		}
		if j.cfg.witnessHere(o) != witness {
			return authority.ErrUnchanged // the object now needs the other kind of member
		}
		return nil
	}
	if now := o.Clone(); errors.Is(may(&now), authority.ErrUnchanged) {
		return o, nil
	}
	id, err := j.newReplica(disk, &o, witness)
	if err != nil {
		return o, err
	}
	member := v1alpha1.Member{Replica: id.String(), Node: j.cfg.Node, Disk: disk.Name}
	if o.UsesReplicaGroup() && j.cfg.Cluster == nil {
		member.Pod = j.cfg.Pod
	}
	was := o.Phase
	o, err = j.volumes.modify(ctx, volume, func(o *v1alpha1.Volume) error {
		if err := may(o); err != nil {
			return err
		}
		transition.Join(o, member)
		return nil
	})
	if err != nil {
		j.unjoined.Store(id, true)
	}
	// While the volume is Pending, the unused replica is kept for the next attempt.
	if err == nil && was != v1alpha1.VolumePending && o.Member(id.String()) == nil {
		if err := disk.Dir.RemoveUnused(id, disks.SessionFile); err != nil {
			j.cfg.Logger.Warn("cannot remove an empty replica that is no longer needed", "volume", volume, "replica", id.String(), "err", err)
		}
	}
	return o, err
}

// newReplica durably creates an empty replica. If a crash or a failed update left an empty replica
// of the volume that the object does not list, newReplica reuses that replica.
func (j *joiner) newReplica(disk *disks.Directory, o *v1alpha1.Volume, witness bool) (diskdir.ID, error) {
	infos, err := disk.Dir.Replicas()
	if err != nil {
		return 0, err
	}
	for _, info := range infos {
		_, empty := j.unjoined.Load(info.Replica)
		empty = empty || o.Phase == v1alpha1.VolumePending && o.UsesReplicaGroup()
		if empty && info.VolumeUID == o.UID && info.Group.String() == o.Group && o.Member(info.Replica.String()) == nil && info.Witness == witness {
			return info.Replica, nil
		}
	}
	r, err := disk.CreateReplica(o, witness, j.cfg.Rand)
	if err != nil {
		return 0, err
	}
	if err := disks.WriteSession(j.cfg.FS, r.Path(), "0"); err != nil {
		return 0, errors.Join(fmt.Errorf("create replica: %w", err), r.Close())
	}
	return r.Info().Replica, r.Close()
}

// mayJoin returns authority.ErrUnchanged if the Volume object does not need a new member in the
// given disk directory.
func (j *joiner) mayJoin(o *v1alpha1.Volume, disk string) error {
	if !transition.WantedOn(o, j.cfg.Node) || o.Survivor != "" || j.cfg.awaitsOwner(o) {
		return authority.ErrUnchanged
	}
	for i := range o.Members {
		m := &o.Members[i]
		if m.Node != j.cfg.Node || m.Lost || m.Witness != j.cfg.witnessHere(o) || m.Disk != disk && j.cfg.changesDisk(o, m) {
			continue
		}
		if m.Disk == disk || !j.cfg.Owns(o.Name) {
			return authority.ErrUnchanged // this node already has its member
		}
		// Another sidecar serves the directory of this member. The pod's new replica replaces the
		// member.
		if m.Votes() {
			m.Role = v1alpha1.RoleLeaving
		}
	}
	return nil
}

// awaitsOwner reports whether the first pod of a new volume has ended before it recorded a key ID.
// If keepers completed the membership, the volume would bootstrap without encryption, and no later
// pod could open it.
func (c *Config) awaitsOwner(o *v1alpha1.Volume) bool {
	return c.Cluster != nil && o.Phase == v1alpha1.VolumePending && o.OwnerNode == "" && o.KeyID == ""
}

// diskForNew opens the disk directory for a new replica.
func (j *joiner) diskForNew(ctx context.Context, o *v1alpha1.Volume) (*disks.Directory, error) {
	if j.cfg.Cluster == nil {
		return j.cfg.Disks.ForNewReplica(ctx)
	}
	name := j.cfg.hostDisk(o)
	if name == "" {
		return nil, errors.New("the node plugin has not assigned a disk directory to the volume")
	}
	return j.cfg.Disks.OpenAssigned(ctx, name)
}

// JoinOwn returns the open local replica of one of the pod's own volumes. It creates the replica if
// this process has none to serve, and waits until all initial members have joined. keyID is
// recorded in the object of a new volume.
func (h *Host) JoinOwn(ctx context.Context, volume, keyID string) (*Replica, error) {
	first, err := h.cfg.Objects.Get(ctx, volume)
	if err != nil {
		return nil, err
	}
	if first.UsesReplicaGroup() && !h.cfg.Networked {
		return nil, fmt.Errorf("the volume has %d replicas, but this sidecar has no certificate "+
			"to connect to peers (--identity)", first.DesiredReplicas())
	}
	h.volumes.put(first)
	_ = h.volumes.ensureListed(ctx, volume) // poll logs errors of the listing
	for logged := false; ; logged = true {
		if now, err := h.cfg.Objects.Get(ctx, volume); err == nil {
			h.volumes.put(now)
		}
		o, _ := h.volumes.get(volume)
		own, err := h.ensureOwn(ctx, &o, keyID)
		if err != nil {
			return nil, err
		}
		if own == nil || o.Phase == v1alpha1.VolumePending {
			if !logged {
				h.cfg.Logger.Info("waiting for the volume's initial replicas to be created", "volume", volume, "nodes", o.Nodes)
			}
			if !backoff.Sleep(ctx, pollInterval/8) {
				return nil, ctx.Err()
			}
			continue
		}
		id, err := diskdir.ParseID(own.Replica)
		if err != nil {
			return nil, fmt.Errorf("invalid replica ID in the Volume object: %w", err)
		}
		r := h.startReplica(&o, id, own.Disk)
		h.trigger()
		done, err := r.awaitOpen(ctx, pollInterval)
		if done || err != nil && (!failure.Corrupt(err) || h.repair(ctx, &o, r, err) != nil) {
			return r, err
		}
	}
}

// ensureOwn returns the member of the pod's own volume that this process serves, and creates the
// member if the volume needs one on this node. It returns nil if there is no member yet. An
// existing volume is never reinitialized on an empty disk.
func (h *Host) ensureOwn(ctx context.Context, o *v1alpha1.Volume, keyID string) (*v1alpha1.Member, error) {
	if o.MajorityLost() {
		return nil, &failure.MajorityLostError{Volume: *o}
	}
	if node := transition.Bound(o); !o.UsesReplicaGroup() && node != "" && node != h.cfg.Node {
		return nil, fmt.Errorf("the volume's only replica %s is on node %s, but the pod is on %s; "+
			"run the pod on the replica's node",
			o.Members[0].Replica, node, h.cfg.Node)
	}
	own, err := h.localMember(ctx, o)
	if own != nil || err != nil || !transition.WantedOn(o, h.cfg.Node) {
		return own, err
	}
	if *o, err = h.joiner.join(ctx, o.Name, func(o *v1alpha1.Volume) error { return decideKey(o, keyID) }); err != nil {
		return nil, err
	}
	return h.localMember(ctx, o)
}

// decideKey records the key ID of a new volume before the volume bootstraps. For an existing volume
// it verifies the key ID.
func decideKey(o *v1alpha1.Volume, keyID string) error {
	switch {
	case o.Phase == v1alpha1.VolumePending:
		o.KeyID = keyID
	case o.KeyID != keyID:
		return fmt.Errorf("the volume is encrypted with key %q, but this process has key %q", o.KeyID, keyID)
	}
	return nil
}

// localMember returns the member of the pod's own volume on this node and opens its disk directory,
// or returns nil. In dev mode it skips a member of a replicated volume whose directory another
// sidecar has locked.
func (h *Host) localMember(ctx context.Context, o *v1alpha1.Volume) (*v1alpha1.Member, error) {
	if o.UsesReplicaGroup() {
		h.openDisksOf(o)
	}
	for _, m := range slices.Backward(o.Members) {
		if m.Node != h.cfg.Node || m.Lost || m.Witness {
			continue
		}
		_, err := h.cfg.Disks.Open(ctx, m.Disk)
		if err == nil {
			return &m, nil
		}
		if failure.Corrupt(err) {
			if gone, markErr := h.markLost(ctx, o, m.Replica, err); gone || markErr != nil {
				return nil, markErr
			}
		}
		if !errors.Is(err, diskdir.ErrInUse) || !o.UsesReplicaGroup() || h.cfg.Cluster != nil {
			return nil, fmt.Errorf("cannot open replica %s of an existing volume: %w; "+
				"refusing to replace it with an empty one", m.Replica, err)
		}
	}
	return nil, nil
}
