package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// labelDelete on a Volume requests the deletion of a replica. Its value is the replica's ID, so
// that a stale request cannot delete a later volume with the same name. Only administrators and the
// controller can write Volumes; the users of a namespace cannot.
//
//	kubectl label volumes.remora.dev data-db-0 remora.dev/delete-replica=4f0c6f2be1a86b0d
const labelDelete = spec.Domain + "/delete-replica"

// replicaDeleter deletes the replicas on this node that labelDelete names.
type replicaDeleter struct {
	cfg    *Config
	events *eventRecorder
	disks  *diskDirs
	pods   *podTable
}

// run polls for deletion requests until ctx is canceled.
func (d *replicaDeleter) run(ctx context.Context) {
	tick := time.NewTicker(d.cfg.Orders)
	defer tick.Stop()
	for {
		if err := d.deleteRequested(ctx); err != nil && ctx.Err() == nil {
			d.cfg.Logger.Warn("cannot delete the requested replicas, retrying", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// deleteRequest is a request to delete a replica on this node.
type deleteRequest struct {
	volume  *v1alpha1.VolumeObject
	replica string
	disk    string // name of the disk directory
}

// deleteRequested deletes each disk directory in which all replicas are labeled for deletion. A
// restarted plugin can resume after any of the three steps:
//
//  1. Check that the directory is unused: its Volumes have no live owner pod and no clients, and no
//     pod on this node has it mounted.
//  2. Set the Volumes' phase to Deleted by compare-and-swap. No pod can acquire them afterwards, and
//     a concurrent acquisition makes this step fail.
//  3. Delete the directory, and then the label.
func (d *replicaDeleter) deleteRequested(ctx context.Context) error {
	requested := func(r ledger.Record) bool { return !r.Gone && metav1.HasLabel(r.Object.ObjectMeta, labelDelete) }
	if c := d.disks.replicas; c != nil && !slices.ContainsFunc(c.Ledger().All(), requested) {
		return nil // the list below would make the API server scan all Volumes
	}
	all, err := d.cfg.API.LabelledVolumes(ctx, labelDelete)
	if err != nil {
		return err
	}
	byDisk := map[string][]deleteRequest{}
	for i := range all {
		o := &all[i]
		m, why := d.requestedMember(o)
		if why != "" {
			d.events.volumeEvent(o, "ReplicaNotDeleted", why)
		}
		if m != nil && why == "" {
			key := o.Namespace + "/" + m.Disk
			byDisk[key] = append(byDisk[key], deleteRequest{o, m.Replica, m.Disk})
		}
	}
	var errs []error
	for _, requests := range byDisk {
		why, err := d.deleteDisk(ctx, requests)
		if err != nil {
			errs = append(errs, err)
		}
		for _, o := range requests {
			if why != "" {
				d.events.volumeEvent(o.volume, "ReplicaNotDeleted", why)
			}
		}
	}
	return errors.Join(errs...)
}

// requestedMember returns the member that the deletion label names, if the Volume has a member on
// this node. For an invalid request it returns nil and the reason.
func (d *replicaDeleter) requestedMember(o *v1alpha1.VolumeObject) (*v1alpha1.Member, string) {
	id := o.Labels[labelDelete]
	if !slices.ContainsFunc(o.Status.Members, func(m v1alpha1.Member) bool { return m.Node == d.cfg.Node }) {
		return nil, ""
	}
	if len(o.Status.Members) > 1 {
		return nil, "the replica was not deleted: the volume has other replicas, so it must leave the replica group first"
	}
	m := &o.Status.Members[0]
	if m.Replica != id {
		return nil, fmt.Sprintf("the delete-replica label names replica %q, but the volume's replica is %s; "+
			"nothing was deleted", id, m.Replica)
	}
	if !diskName.MatchString(m.Disk) && !localName.MatchString(m.Disk) {
		return nil, fmt.Sprintf("invalid disk directory name %q", m.Disk)
	}
	return m, ""
}

// deleteDisk deletes one disk directory. If the directory is in use, deleteDisk returns the reason
// instead.
func (d *replicaDeleter) deleteDisk(ctx context.Context, requests []deleteRequest) (why string, err error) {
	namespace, disk := requests[0].volume.Namespace, requests[0].disk
	tenant, err := d.disks.parentOf(namespace, disk, true)
	if err != nil {
		return "", err
	}
	defer tenant.Close()
	if why, err := d.inUse(ctx, tenant, requests); why != "" || err != nil {
		return why, err
	}
	for i := range requests {
		if err := d.markDeleted(ctx, &requests[i]); err != nil {
			return "", err
		}
	}
	// A pod may have acquired a Volume before it was marked, and been admitted since.
	if d.pods.usesDisk(namespace, disk) {
		return "a pod on this node has just mounted the disk directory", nil
	}
	if err := errors.Join(tenant.RemoveAll(disk), tenant.Sync(), d.disks.unlink(namespace, disk)); err != nil {
		return "", fmt.Errorf("delete %s/%s: %w", tenant.Path(), disk, err)
	}
	for _, o := range requests {
		d.cfg.Logger.Info("deleted a replica on request",
			"namespace", namespace, "volume", o.volume.Name, "replica", o.replica, "disk", disk)
		d.events.volumeEvent(o.volume, "ReplicaDeleted",
			fmt.Sprintf("replica %s in disk directory %s on node %s was deleted on request", o.replica, disk, d.cfg.Node))
		v := o.volume.Volume()
		v.Members, v.AssignedNode, v.AssignedDisk = nil, "", ""
		o.volume.Status.Members = nil // the deleted replica must not be recorded as garbage
		volume.Store(o.volume, v, time.Now())
		delete(o.volume.Labels, labelDelete)
		if _, err := d.cfg.API.UpdateVolume(ctx, o.volume); err != nil {
			return "", fmt.Errorf("deleted replica %s but cannot update Volume %s: %w", o.replica, o.volume.Name, err)
		}
	}
	return "", nil
}

// inUse returns why the directory cannot be deleted: a pod uses it, or it holds a replica that no
// request names. It returns "" if the directory can be deleted.
func (d *replicaDeleter) inUse(ctx context.Context, tenant *host.Dir, requests []deleteRequest) (string, error) {
	for _, o := range requests {
		owner, err := liveOwner(ctx, d.cfg.API, podID{Namespace: o.volume.Namespace}, o.volume)
		if err != nil {
			return "", err
		}
		if owner != nil {
			return fmt.Sprintf("pod %s still uses Volume %s", o.volume.Status.OwnerPod, o.volume.Name), nil
		}
		if clients := o.volume.Status.Clients; len(clients) > 0 {
			return fmt.Sprintf("pod %s still uses Volume %s", clients[0].Pod, o.volume.Name), nil
		}
	}
	if d.pods.usesDisk(requests[0].volume.Namespace, requests[0].disk) {
		return "a pod on this node still has the disk directory mounted", nil
	}
	if localName.MatchString(requests[0].disk) {
		return "", nil
	}
	replicas, err := tenant.Names(requests[0].disk + "/replicas")
	if err != nil {
		return "", err
	}
	var others []string
	for _, name := range replicas {
		if replicaID.MatchString(name) && !slices.ContainsFunc(requests, func(o deleteRequest) bool { return o.replica == name }) {
			others = append(others, name)
		}
	}
	if len(others) > 0 {
		return "the disk directory also holds replicas that are not labeled for deletion: " +
			strings.Join(others, ", ") + "; the volumes of one pod share a directory and its journal", nil
	}
	return "", nil
}

// markDeleted sets the Volume's phase to Deleted, so that no pod can acquire it.
func (d *replicaDeleter) markDeleted(ctx context.Context, o *deleteRequest) error {
	if o.volume.Status.Phase == v1alpha1.VolumeDeleted {
		return nil // marked by an earlier attempt
	}
	v := o.volume.Volume()
	v.Phase, v.OwnerPod, v.OwnerUID = v1alpha1.VolumeDeleted, "", ""
	volume.Store(o.volume, v, time.Now())
	updated, err := d.cfg.API.UpdateVolume(ctx, o.volume)
	if err != nil {
		return fmt.Errorf("mark Volume %s as deleted: %w", o.volume.Name, err)
	}
	o.volume = updated
	return nil
}
