package admission

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// placement finds the nodes to which a pod is restricted because they hold the only replica of one
// of its volumes. It never writes. If it chooses wrongly because two pods arrive at once, the node
// plugin makes the second pod wait and reports why. A pod never gets an empty volume instead of its
// own.
type placement struct {
	volumes client.Reader // cached reader for Volume objects
	live    client.Reader // uncached reader for other objects, which are rarely needed
	owners  spec.Owners

	claims podClaims

	found  []*v1alpha1.VolumeObject // candidate Volumes from the last call of nodes
	beside string                   // node of a pod that uses one of the claims, from the same call
	shared []string                 // the pod's ReadWriteMany claims, from the same call
	// cohorts and avoided are also from that call; see webhook.Preference.
	cohorts map[string]string
	avoided []string
}

// restriction is the set of nodes on which one pod volume can be mounted.
type restriction struct {
	volume string
	nodes  []string // empty means any node
}

// nodes returns the nodes on which the pod may run, or none if it may run anywhere. The pod's
// namespace must be set.
func (p *placement) nodes(ctx context.Context, pod *corev1.Pod, s spec.Spec) (nodes []string, problems []spec.Problem, err error) {
	if p.found, p.beside, p.shared, p.cohorts, p.avoided = nil, "", nil, map[string]string{}, nil; pod.Spec.NodeName != "" {
		return nil, nil, nil
	}
	annotated, err := p.annotated(ctx, pod, s)
	if problem, ok := errors.AsType[spec.Problem](err); ok {
		return nil, []spec.Problem{problem}, nil
	} else if err != nil {
		return nil, nil, err
	}
	claimed, err := p.claimed(ctx, pod)
	if err != nil {
		return nil, nil, err
	}
	p.avoided = p.nodesToAvoid(ctx, pod)
	nodes, problems = intersect(append(annotated, claimed...))
	// The controller replaces a pod whose pin has become outdated. No other pod may be pinned.
	if len(nodes)+len(problems)+len(s.Volumes) == 0 && p.beside != "" && metav1.GetControllerOf(pod) != nil {
		nodes = []string{p.beside}
	}
	return nodes, problems, nil
}

// annotated returns the restrictions of the volumes that the pod's annotations request.
func (p *placement) annotated(ctx context.Context, pod *corev1.Pod, s spec.Spec) (all []restriction, _ error) {
	if len(s.Volumes) == 0 {
		return nil, nil
	}
	names := make([]string, len(s.Volumes))
	for i, v := range s.Volumes {
		names[i] = v.Name
	}
	slot, err := p.owners.Slot(ctx, pod, names)
	if errors.Is(err, spec.ErrOwnerGone) || err == nil && slot.Workload == "" {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for _, v := range s.Volumes {
		on, err := p.volume(ctx, pod, slot, v)
		if err != nil {
			return nil, err
		}
		all = append(all, restriction{v.Name, on})
	}
	return all, nil
}

// claimed returns the restrictions of the pod's claims, and looks for a pod that uses one of them.
func (p *placement) claimed(ctx context.Context, pod *corev1.Pod) (all []restriction, _ error) {
	for _, c := range p.claims {
		if c.shared != "" {
			p.shared = append(p.shared, c.shared)
		}
		if c.volume == nil {
			continue
		}
		if p.found = append(p.found, c.volume); c.volume.Shared() {
			continue
		}
		// The controller replaces a pod whose pin is outdated, but nothing would recreate a bare pod.
		if !awaitsReplicas(c.volume) || metav1.GetControllerOf(pod) != nil {
			all = append(all, restriction{c.Volume, nodesOf(c.volume, v1alpha1.EngineReplicated)})
		}
		if !c.exclusive && c.volume.PodNode() != "" {
			if err := p.followUsers(ctx, pod, c); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

// followUsers directs a pod to the node on which a claim is in use, unless the pod cannot run there.
func (p *placement) followUsers(ctx context.Context, pod *corev1.Pod, c podClaim) error {
	st, node, cohort := &c.volume.Status, c.volume.PodNode(), ""
	if slices.Contains(st.Avoid, node) || !p.mayRunOn(ctx, pod, node) {
		cohort = webhook.CohortAwayFrom(node)
	} else {
		// A guest keeps the volume on the owner's node, also while the owner terminates.
		for _, guest := range append([]v1alpha1.Guest{ownerOf(c.volume)}, st.Guests...) {
			user, err := p.user(ctx, pod.Namespace, guest)
			if err != nil {
				return err
			} else if user == nil {
				continue
			}
			if cohort = webhook.CohortOf(user, c.shared); user.DeletionTimestamp == nil {
				p.beside = node
				break
			}
		}
	}
	if c.shared != "" && cohort != "" {
		p.cohorts[c.shared] = cohort
	}
	return nil
}

// mayRunOn is webhook.MayRunOn for the node with the given name. It is true if the node cannot be read,
// as with the RBAC rules of an older release.
func (p *placement) mayRunOn(ctx context.Context, pod *corev1.Pod, name string) bool {
	node := &corev1.Node{}
	if err := p.live.Get(ctx, client.ObjectKey{Name: name}, node); err != nil {
		return !apierrors.IsNotFound(err)
	}
	return webhook.MayRunOn(pod, node)
}

// nodesToAvoid returns the nodes that cannot serve the pod's volumes. It omits those that the scheduler
// excludes anyway, because Karpenter adds no node for a pod that avoids one, and the node that the pod
// demands by name.
func (p *placement) nodesToAvoid(ctx context.Context, pod *corev1.Pod) []string {
	nodes := sets.New[string]()
	for _, v := range p.found {
		nodes.Insert(v.Status.Avoid...)
	}
	return slices.DeleteFunc(sets.List(nodes), func(node string) bool {
		return pod.Spec.NodeSelector[corev1.LabelHostname] == node || !p.mayRunOn(ctx, pod, node)
	})
}

// intersect returns the nodes that satisfy all restrictions, or none if there is no restriction.
func intersect(all []restriction) (nodes []string, _ []spec.Problem) {
	first := "" // the first volume that restricted the nodes
	for _, r := range all {
		on := slices.Compact(slices.Sorted(slices.Values(r.nodes)))
		switch {
		case len(on) == 0:
			continue
		case len(nodes) == 0:
			nodes, first = on, r.volume
			continue
		}
		both := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return !slices.Contains(on, n) })
		if len(both) == 0 {
			return nil, []spec.Problem{{Key: spec.KeyVolumes, Value: r.volume, HasValue: true,
				What:    "is on node " + list(on) + ", but " + first + " is on node " + list(nodes) + ": no node has both",
				Allowed: "volumes on one node", Fix: "use the volumes in separate pods, or remove one of them from the list"}}
		}
		nodes = both
	}
	return nodes, nil
}

func list(names []string) (text string) {
	for i, n := range names {
		if i > 0 {
			text += " or "
		}
		text += n
	}
	return text
}

// volume returns the nodes to which one pod volume restricts the pod.
func (p *placement) volume(ctx context.Context, pod *corev1.Pod, slot spec.Slot, want spec.Volume) ([]string, error) {
	if slot.Name != "" {
		v := &v1alpha1.VolumeObject{}
		if err := p.volumes.Get(ctx, client.ObjectKey{Namespace: pod.Namespace, Name: slot.Volume(want.Name, slot.Name)}, v); apierrors.IsNotFound(err) || volume.Proposed(v) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		p.found = append(p.found, v)
		return nodesOf(v, want.Engine), nil
	}
	all := &v1alpha1.VolumeObjectList{}
	if err := p.volumes.List(ctx, all, client.InNamespace(pod.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, err
	}
	slots := map[int]*v1alpha1.VolumeObject{}
	for i := range all.Items {
		if n, ok := slot.Index(want.Name, all.Items[i].Name); ok && !volume.Proposed(&all.Items[i]) &&
			len(all.Items[i].Status.Members)+len(nodesOf(&all.Items[i], want.Engine)) > 0 {
			slots[n] = &all.Items[i]
		}
	}
	if len(slots) == 0 {
		return nil, nil
	}
	replicas, err := p.owners.Replicas(ctx, pod.Namespace, slot)
	if err != nil && !errors.Is(err, spec.ErrOwnerGone) {
		return nil, err
	}
	maps.DeleteFunc(slots, func(n int, _ *v1alpha1.VolumeObject) bool { return n >= replicas })
	return p.choose(ctx, pod.Namespace, slots, want.Engine, replicas)
}

// choose returns the nodes of the slots whose previous pod is gone. If no slot is free and the pod
// may create a new slot, it returns no nodes. Otherwise it returns the nodes of all slots, one of
// which will become free.
func (p *placement) choose(ctx context.Context, namespace string, slots map[int]*v1alpha1.VolumeObject, engine v1alpha1.Engine, replicas int) (nodes []string, err error) {
	all := slices.Collect(maps.Values(slots))
	owners, err := lookUpAll(ctx, all, func(ctx context.Context, v *v1alpha1.VolumeObject) (*corev1.Pod, error) {
		return p.user(ctx, namespace, ownerOf(v))
	})
	if err != nil {
		return nil, err
	}
	var free []*v1alpha1.VolumeObject
	for i, owner := range owners {
		if owner == nil || owner.DeletionTimestamp != nil {
			free = append(free, all[i])
		}
	}
	if len(free) == 0 && len(slots) >= replicas {
		free = all
	}
	p.found = append(p.found, free...)
	for _, v := range free {
		if len(nodesOf(v, engine)) == 0 {
			return nil, nil
		}
		nodes = append(nodes, nodesOf(v, engine)...)
	}
	return nodes, nil
}

func ownerOf(v *v1alpha1.VolumeObject) v1alpha1.Guest {
	return v1alpha1.Guest{Pod: v.Status.OwnerPod, UID: v.Status.OwnerUID}
}

// user returns a pod that used a volume, or nil if the pod has been deleted or has finished.
func (p *placement) user(ctx context.Context, namespace string, user v1alpha1.Guest) (*corev1.Pod, error) {
	if user.Pod == "" {
		return nil, nil
	}
	pod := &corev1.Pod{}
	err := p.live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: user.Pod}, pod)
	if err != nil || pod.UID != types.UID(user.UID) || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
		return nil, client.IgnoreNotFound(err)
	}
	return pod, nil
}

// nodesOf returns the node to which a volume's only replica restricts its pods, if any. A volume without
// a replica can still be created on any node. For the local engine, the assigned node is the only record of
// where the data is.
func nodesOf(v *v1alpha1.VolumeObject, engine v1alpha1.Engine) []string {
	node := volume.Pins(v)
	if engine == v1alpha1.EngineLocal {
		node = cmp.Or(node, v.Status.AssignedNode)
	}
	return strings.Fields(node)
}

// awaitsReplicas reports whether a clone or restore is still building its other replicas.
func awaitsReplicas(v *v1alpha1.VolumeObject) bool {
	return volume.ActivityOf(v).Is(volume.WithSource) && v.Spec.Replicas > 1 && new(v.Volume()).LiveReplicas() == 1
}

// preference returns the scheduling hints for the pod. It names no nodes if a single-replica
// volume already pins the pod.
func (p *placement) preference() webhook.Preference {
	preferred, avoided := sets.New[string](), sets.New[string]()
	for _, v := range p.found {
		if v.Shared() { // its pods can run anywhere
			continue
		} else if volume.Pins(v) != "" && !awaitsReplicas(v) {
			return webhook.Preference{Shared: p.shared, Cohorts: p.cohorts}
		}
		avoided.Insert(v.Status.Avoid...)
		for _, m := range v.Status.Members {
			if m.Role == v1alpha1.RoleVoter && !m.Lost && !m.Witness {
				preferred.Insert(m.Node)
			}
		}
	}
	if p.beside != "" {
		preferred = sets.New(p.beside)
	}
	return webhook.Preference{Preferred: sets.List(preferred.Difference(avoided)), Avoided: p.avoided, Shared: p.shared,
		Cohorts: p.cohorts}
}
