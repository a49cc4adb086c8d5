package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// With locality "preferred", a pod gets a remote mount if its node cannot store a replica, or once its disk
// has failed. The pod still acquires the Volume, so slots, guests and failovers work as for any other. The
// choice lasts for the life of the mount.

// minFreeForReplica is the free space below which a disk counts as full for a volume of that size or more.
const minFreeForReplica = 1 << 30

// mayBeRemote reports whether a pod can have a remote mount of a volume that is not shared across nodes.
// The sidecar of a pod in a user namespace mounts a disk directory for each volume.
func (ad *admitter) mayBeRemote(pod *corev1.Pod, v spec.Volume) bool {
	return v.MayBeRemote && ad.replicas != nil && !spec.UserNamespace(&pod.Spec)
}

// whyRemote returns why a pod gets a remote mount of a volume, or "" if it gets a replica on this node. o is
// nil for a new Volume.
func (ad *admitter) whyRemote(ctx context.Context, pod *corev1.Pod, o *v1alpha1.VolumeObject, v spec.Volume) (string, error) {
	if !ad.mayBeRemote(pod, v) {
		return "", nil
	}
	if o != nil {
		have := o.Volume()
		isReplicaHere := func(m v1alpha1.Member) bool { return m.Node == ad.cfg.Node && !m.Witness && !m.Lost }
		switch only := volume.Bound(&have); {
		case have.Remote && have.OwnerUID == string(pod.UID):
			return "the pod has had one before", nil
		case only != "" && only != ad.cfg.Node:
			return "its only replica is on node " + only, nil
		case have.UsesReplicaGroup() && ad.replicas.Missing(o):
			return "the replica on this node is missing, or its disk has failed", nil
		case slices.ContainsFunc(have.Members, isReplicaHere) || have.OwnerUID == string(pod.UID):
			return "", nil
		}
	}
	return ad.whyNoReplica(ctx, pod.Namespace, o, v)
}

// whyNoReplica returns why this node cannot take a new replica of a volume, or "" if it can.
func (ad *admitter) whyNoReplica(ctx context.Context, namespace string, o *v1alpha1.VolumeObject, v spec.Volume) (string, error) {
	class, err := ad.class(ctx, v.Class)
	if err != nil {
		return "", err
	}
	var node corev1.Node
	if len(class.NodeSelector)+len(class.WitnessNodeSelector) > 0 {
		if _, err := ad.read(ctx, &node, "v1", "nodes", ad.cfg.Node); err != nil {
			return "", unavailable("read node "+ad.cfg.Node, err)
		}
	}
	if !class.Selects(node.Labels) {
		return "class " + class.Name + " does not select this node", nil
	}
	r, err := ad.diskRequest(ctx, namespace, o, v)
	if err != nil {
		return "", err
	}
	r.Optional = true // also for an existing volume, because its pod does not depend on this disk
	disk, err := ad.disks.data.Choose(r, ad.disks.loads())
	if errors.Is(err, datadisk.ErrNoDisk) {
		return err.Error(), nil
	} else if err != nil {
		return "", err
	}
	for _, d := range ad.disks.data.Report(ad.disks.loads()) {
		if d.ID == disk.ID && (d.Free < min(r.Bytes, minFreeForReplica) || disk.Full(namespace)) {
			return "the best disk, " + d.Path + ", is full", nil
		}
	}
	return "", nil
}

// acquireRemotely is acquireVolume for a remote mount.
func (ad *admitter) acquireRemotely(ctx context.Context, by acquirer, o *v1alpha1.VolumeObject, v admitted, why string,
) (_ *v1alpha1.VolumeObject, err error) {
	ad.noteFailover(by.UID, o)
	was := o.Volume()
	now := was.Clone()
	volume.AcquireRemotely(&now, volume.Owner{Pod: by.Name, UID: by.UID, Node: ad.cfg.Node}, v.OwnerSettings)
	if now.Size = max(now.Size, v.Size); !ad.markMounted(o, by.UID, v) && volume.Equal(was, now) {
		return o, ad.replicas.Ledger().Observe(ctx, o)
	}
	o.Status.Workload, o.Status.NamespaceUID = by.workload, by.namespaceUID
	if volume.Store(o, now, time.Now()); o.UID == "" {
		o, err = ad.cfg.API.CreateVolume(ctx, o)
	} else {
		o, err = ad.cfg.API.UpdateVolume(ctx, o)
	}
	if err != nil {
		return nil, fmt.Errorf("acquire Volume %s: %w", now.Name, err)
	}
	if why != "" {
		ad.events.podEvent(by.podID, false, "VolumeRemote", fmt.Sprintf("volume %s (Volume %s) has a remote mount: %s", v.Volume, o.Name, why))
	}
	return o, ad.replicas.Ledger().Observe(ctx, o)
}

// settingsIfRemote returns the value of admitted.OwnerSettings.
func (ad *admitter) settingsIfRemote(v spec.Volume) string {
	if !v.MayBeRemote || ad.replicas == nil {
		return ""
	}
	return ownerSettings(v)
}

// makeRemote applies a transition to a Volume that the pod has acquired.
func (n *node) makeRemote(ctx context.Context, id podID, v admitted, transition func(*v1alpha1.Volume, volume.Owner, string)) error {
	return n.replicas.Ledger().Modify(ctx, id.Namespace, v.Name, func(o *v1alpha1.VolumeObject) error {
		now := new(o.Volume()).Clone()
		if now.OwnerUID != id.UID {
			return podsocket.Refusef("Volume %s now belongs to pod %s (%s)", o.Name, now.OwnerPod, now.OwnerUID)
		}
		transition(&now, volume.Owner{Pod: id.Name, UID: id.UID, Node: n.cfg.Node}, v.OwnerSettings)
		volume.Store(o, now, time.Now())
		return nil
	})
}

// continueRemotely implements replicas.Config.Continue.
func (n *node) continueRemotely(ctx context.Context, uid, name string) error {
	p := n.pods.get(uid)
	if p == nil {
		return podsocket.Refusef("the pod has no volumes")
	}
	v, _ := p.admission.Load().byName(name)
	if v.OwnerSettings == "" || v.Claim.Guest {
		return podsocket.Refusef("the pod does not serve Volume %q with locality: preferred", name)
	} else if v.Remote {
		return nil
	}
	if err := n.makeRemote(ctx, p.id, v, volume.ContinueRemotely); err != nil {
		return err
	}
	n.events.podEvent(p.id, true, "VolumeRemote", fmt.Sprintf("volume %s (Volume %s) continues on a remote mount, because "+
		"its disk on node %s has failed; no write was lost, and the next pod gets a replica on its own node", v.Volume, name, n.cfg.Node))
	n.replicas.Reassign()
	return nil
}

// isRemote reports whether a pod has a remote mount of a volume that is not shared across nodes. The Volume
// object is the only record of a switch, so that a crash cannot leave it half done.
func (n *node) isRemote(id podID, v admitted) bool {
	if v.Remote || v.OwnerSettings == "" || n.replicas == nil {
		return v.Remote
	}
	r, known := n.replicas.Ledger().Find(id.Namespace, v.Name)
	return known && r.Object.Status.Remote && r.Object.Status.OwnerUID == id.UID
}
