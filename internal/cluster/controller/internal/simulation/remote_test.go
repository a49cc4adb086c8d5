package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// In every remoteEvery-th seed, the claims of the first class are shared across nodes, and the second class
// has locality "preferred".
const remoteEvery = 4

// ownerSettings stands in for what a keeper needs to serve a volume.
const ownerSettings = "settings"

func (w *world) sharesAcrossNodes(class string) bool {
	return w.remote && class == w.admin.classes[0].Name
}

// admitClient adds a pod to the clients of a shared volume, and returns that.
func (n *node) admitClient(pod *corev1.Pod, o *v1alpha1.VolumeObject) *v1alpha1.VolumeObject {
	if new(o.Volume()).Client(string(pod.UID)) != nil {
		return o
	}
	return edit(n.w, o, func(o *v1alpha1.VolumeObject) {
		v := new(o.Volume()).Clone()
		v.Clients = append(v.Clients, v1alpha1.Client{Pod: pod.Name, UID: string(pod.UID), Node: n.name})
		v.OwnerSettings = ownerSettings
		volume.Store(o, v, n.now())
	})
}

// mountsRemotely decides whether a pod gets a remote mount of a volume that is not shared. Most nodes without a
// replica count as having no suitable disk.
func (n *node) mountsRemotely(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	v := new(o.Volume())
	if v.OwnerUID == string(pod.UID) {
		return v.Remote || cmp.Or(volume.Bound(v), n.name) != n.name // etcd was restored, and the pod scheduled again
	}
	return n.w.mayBeRemote(o) && !volume.HasMember(v, n.name) && (volume.Bound(v) != "" || n.w.chance(70))
}

func (w *world) mayBeRemote(o *v1alpha1.VolumeObject) bool {
	class := w.class(o.Spec.Class)
	return class != nil && class.Spec.Locality == v1alpha1.LocalityPreferred
}

// runOwner creates the first replica of a volume with remote mounts, or takes ownership of it, if that falls
// to this node's keeper.
func (n *node) runOwner(r *record) {
	w, v := n.w, r.object.Volume()
	switch {
	case !v.KeeperOwned() || v.Reverting() || v.OwnerSettings == "" || !volume.MayOwn(&v, n.name):
	case v.Phase != v1alpha1.VolumePending:
		if w.servingKeeper(r.object) == nil {
			n.takeOwnership(r)
		}
	case !volume.WantedOn(&v, n.name) || volume.HasMember(&v, n.name) || r.object.ClonedOn(n.name):
	case n.loadKey(r, true) != nil:
	case r.object.Spec.From == "":
		n.addReplica(r, &replica{filled: true}, sealKeys(r.key, v.Namespace).ID())
	default:
		if err := n.restore(r); err != nil {
			n.warn(r.object, health.ReasonRestoreFailed, err)
		}
	}
}

func (n *node) takeOwnership(r *record) {
	w, o, g := n.w, r.object, n.w.groupOf(r.object)
	leads := func(m v1alpha1.Member) bool { return m.Node == n.name && w.running(o, m) != nil }
	if !slices.ContainsFunc(g.voters, leads) || !w.hasQuorum(o) {
		return
	}
	n.modify(r, func(v *v1alpha1.Volume) {
		v.OwnerNode = n.name
		volume.AdvanceEpoch(v, volume.Grant)
	})
	w.commitState(o, state{g.version, max(r.object.Status.Epoch, g.epoch) + 1})
	if g.keeper = n; o.Status.Phase == v1alpha1.VolumeBootstrapping {
		n.modify(r, func(v *v1alpha1.Volume) { v.Phase = v1alpha1.VolumeReady })
		g.changedAt = time.Now() // guards protect a volume only from now on
	}
	w.count("outcome: a keeper takes ownership")
}

// servingKeeper returns the node whose keeper owns and serves a volume, or nil.
func (w *world) servingKeeper(o *v1alpha1.VolumeObject) *node {
	g := w.groupOf(o)
	serves := func(m v1alpha1.Member) bool { return m.Node == g.keeper.name && w.running(o, m) != nil }
	if g.keeper == nil || o.Status.OwnerNode != g.keeper.name || o.Status.Phase != v1alpha1.VolumeReady ||
		!slices.ContainsFunc(g.voters, serves) || !w.hasQuorum(o) {
		return nil
	}
	return g.keeper
}

// openRemote attaches a pod's remote mount, and reports whether it has.
func (n *node) openRemote(pod *corev1.Pod, o *v1alpha1.VolumeObject) bool {
	if n.w.servingKeeper(o) == nil {
		return false
	}
	n.w.count(map[bool]string{true: "outcome: a pod mounts a shared volume", false: "outcome: a pod has a remote mount"}[o.Shared()])
	if n.w.checkMount(pod, o, n.w.groupOf(o).version); n.w.chance(70) {
		n.w.write(pod, o)
	}
	return true
}

// checkClients checks that the controller removes no client whose pod runs, which would release its locks.
func (w *world) checkClients() error {
	for _, pod := range where(w.api.objects, w.isUnlistedClient) {
		if !w.rollback.clients[pod.UID] {
			return fmt.Errorf("Volume %s does not list pod %s", w.volumeOfPod(pod).Name, pod.Name)
		}
	}
	return nil
}

// isUnlistedClient reports whether a pod has been admitted to a shared Volume that does not list it.
func (w *world) isUnlistedClient(pod *corev1.Pod) bool {
	if n := w.node(pod.Spec.NodeName); n == nil || n.mounts[pod.UID] == nil {
		return false
	}
	o := w.volumeOfPod(pod)
	if o == nil || !o.Shared() {
		return false
	}
	// A superseded volume evicts its pods. They may still be terminating after it has been discarded.
	a := volume.ActivityOf(o)
	evicted := a.Is(volume.Superseded) || a.Is(volume.Standby) && deleting(pod)
	return !evicted && new(o.Volume()).Client(string(pod.UID)) == nil
}
