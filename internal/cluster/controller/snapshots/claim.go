package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// A Snapshot of claims addresses replicas instead of pods. The node plugin delivers its requests to
// whichever process serves a replica, so a pod may start or end during the upload.

// replicaAddress names the replica of a Volume on a node.
type replicaAddress struct{ node, volume string }

// chooseClaims is like choose, for spec.claim and spec.claims. It sets p.replicas and p.idle.
func (p *pods) chooseClaims(ctx context.Context, s v1alpha1.SnapshotSpec) (chosen []group.Pod, class string, _ error) {
	var first string
	for _, name := range s.AllClaims() {
		o := p.State().VolumeNamed(p.namespace, name)
		if o == nil {
			return nil, "", p.explainUnbound(name)
		}
		own := bucketClass(p.State(), o)
		first, class = cmp.Or(first, name), cmp.Or(class, own)
		d := p.admit(ctx, o)
		switch url := p.classes[own].Bucket.URL; {
		case url == "":
			return nil, "", fmt.Errorf("claim %s has no bucket: give class %s a spec.bucket, and restart the claim's pods", name, own)
		case url != p.classes[class].Bucket.URL:
			return nil, "", fmt.Errorf("claims %s and %s use different buckets, but all volumes of a snapshot must use the same bucket", first, name)
		case d.Verdict == volume.Refuse:
			return nil, "", d.Err()
		case d.Verdict == volume.Queue:
			return nil, "", transientError{d.Err()}
		case slices.ContainsFunc(slices.Collect(maps.Values(p.replicas)), func(a replicaAddress) bool { return a.volume == o.Name }):
			continue
		}
		more, err := p.chooseClaim(ctx, name, o, hasHooks(s))
		if err != nil {
			return nil, "", err
		}
		chosen = mergePods(chosen, more)
	}
	chosen, err := group.Select(s, chosen) // checks the hooks
	return chosen, class, err
}

// explainUnbound returns the error for a name that is neither a bound claim nor a Volume. The claim of
// a new standby stays unbound until the bucket has its volume.
func (p *pods) explainUnbound(claim string) error {
	for _, o := range p.State().Volumes {
		if a := volume.ActivityOf(o); o.Namespace == p.namespace && o.Spec.Claim == claim && a.Is(volume.Following) {
			return a.Admit(volume.ToSnapshot).Err()
		}
	}
	return transientError{fmt.Errorf("claim %s does not exist, is not bound, or belongs to another driver", claim)}
}

// admit decides on the cached version of a Volume, which may be newer than that of the last pass.
func (p *pods) admit(ctx context.Context, o *v1alpha1.VolumeObject) volume.Decision {
	if cached := new(v1alpha1.VolumeObject); p.Cached.Get(ctx, client.ObjectKeyFromObject(o), cached) == nil {
		o = cached
	}
	return volume.ActivityOf(o).Admit(volume.ToSnapshot)
}

// mergePods adds pods to a list, or only their volumes if the list has them.
func mergePods(all, more []group.Pod) []group.Pod {
	for _, d := range more {
		if i := slices.IndexFunc(all, func(other group.Pod) bool { return other.Name == d.Name }); i >= 0 {
			all[i].Volumes = append(all[i].Volumes, d.Volumes...)
		} else {
			all = append(all, d)
		}
	}
	return all
}

// chooseClaim returns the pods in which the hooks for one volume run, each with only that volume.
func (p *pods) chooseClaim(ctx context.Context, name string, o *v1alpha1.VolumeObject, hooks bool) ([]group.Pod, error) {
	d := p.ownerOf(inventory.Member{Volume: name, ID: pack.Volume(o.ID())}, o.Spec.Class)
	name = d.Volumes[0].Name
	if o.KeeperOwned() && hooks {
		return p.chooseClients(o, d.Volumes[0])
	} else if state := p.State(); (o.KeeperOwned() || !state.InUse(o)) && !hooks {
		nodes, err := datasource.KeeperNodes(ctx, p.Live, state, o)
		if err != nil {
			return nil, transientError{err}
		}
		if p.replicas[name], d.Volumes[0].Idle = (replicaAddress{nodes[0], o.Name}), !state.InUse(o); d.Volumes[0].Idle {
			p.idle = append(p.idle, o)
		}
		return []group.Pod{d}, nil
	}
	pod := p.byName[o.Status.OwnerPod]
	// A pod whose application cannot start is Pending, but its sidecar serves the volume.
	if !p.hasOwner(o) || pod.DeletionTimestamp != nil || pod.Status.Phase != corev1.PodRunning && (hooks || !sidecarStarted(pod)) {
		return nil, notRunning("the pod of claim %s is not running", name)
	}
	p.replicas[name] = replicaAddress{pod.Spec.NodeName, o.Name}
	return []group.Pod{d}, nil
}

func sidecarStarted(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.InitContainerStatuses, func(c corev1.ContainerStatus) bool {
		return c.Name == webhook.ContainerName && c.State.Running != nil && c.Started != nil && *c.Started
	})
}

// bucketClass returns the class whose bucket gets the snapshots of a volume. While a pod uses an
// annotated volume, that is the class which the pod names.
func bucketClass(s *rules.State, o *v1alpha1.VolumeObject) string {
	if pod := s.Owner(o); pod != nil && o.Spec.Claim == "" {
		return cmp.Or(spec.BucketUsesOf(pod)[o.Labels[spec.Domain+"/volume"]].Class, o.Spec.Class)
	}
	return o.Spec.Class
}

// chooseClients is chooseClaim for a volume that is shared across nodes. The hooks run in all of its pods.
func (p *pods) chooseClients(o *v1alpha1.VolumeObject, v group.Volume) (chosen []group.Pod, _ error) {
	v.Shared = true
	for _, c := range o.Status.Clients {
		if pod := p.byName[c.Pod]; pod != nil && string(pod.UID) == c.UID && pod.Status.Phase == corev1.PodRunning && pod.DeletionTimestamp == nil {
			d := p.describe(pod)
			d.Volumes = []group.Volume{v}
			chosen = append(chosen, d)
		}
	}
	if len(chosen) == 0 {
		return nil, notRunning("no pod of claim %s is running", v.Name)
	}
	p.replicas[v.Name] = replicaAddress{o.Status.OwnerNode, o.Name}
	return chosen, nil
}

// withClients returns the pods in which the hooks of a resumed Snapshot have run: the owners, and the
// selected clients of the volumes that a keeper owns.
func (p *pods) withClients(owners []group.Pod, s v1alpha1.SnapshotSpec) (all []group.Pod) {
	selector, _ := metav1.LabelSelectorAsSelector(cmp.Or(s.Selector, &metav1.LabelSelector{})) // take has validated it
	unselected := func(d group.Pod) bool { return !selector.Matches(labels.Set(p.byName[d.Name].Labels)) }
	for _, owner := range owners {
		if owner.Name != "" {
			all = mergePods(all, []group.Pod{owner})
		}
		for _, v := range owner.Volumes {
			for _, o := range p.volumes {
				if o.ID() == string(v.ID) && o.KeeperOwned() {
					clients, _ := p.chooseClients(o, v) // none may be running
					all = mergePods(all, slices.DeleteFunc(clients, unselected))
				}
			}
		}
	}
	return all
}

// checkIdle returns an error unless the volumes that were frozen without a hold have had no pod since they
// were chosen. Otherwise the members of a group could have different points in time.
func (p *pods) checkIdle(ctx context.Context, members int) error {
	if members < 2 {
		return nil
	}
	for _, was := range p.idle {
		now := &v1alpha1.VolumeObject{}
		if err := p.Live.Get(ctx, client.ObjectKeyFromObject(was), now); err != nil {
			return err
		}
		users, err := protection.Users(ctx, p.Live, now)
		if err != nil {
			return err
		} else if len(users) > 0 || now.Status.OwnerUID != was.Status.OwnerUID {
			return fmt.Errorf("a pod has started on Volume %s during the snapshot; take another one", was.Name)
		}
	}
	return nil
}

// idleReplicaLeft reports whether the replica that was chosen for a volume without a pod has been removed since.
func (p *pods) idleReplicaLeft(ctx context.Context) bool {
	for _, at := range p.replicas {
		now := &v1alpha1.VolumeObject{}
		if slices.ContainsFunc(p.idle, func(o *v1alpha1.VolumeObject) bool { return o.Name == at.volume }) &&
			p.Live.Get(ctx, client.ObjectKey{Namespace: p.namespace, Name: at.volume}, now) == nil &&
			!volume.HasMember(new(now.Volume()), at.node) {
			return true
		}
	}
	return false
}

// resumeClaim restores an entry of p.replicas from the status of a Snapshot.
func (p *pods) resumeClaim(v v1alpha1.SnapshotVolume) {
	for _, o := range p.volumes {
		if v.Node != "" && o.ID() == v.ID {
			p.replicas[v.Name] = replicaAddress{v.Node, o.Name}
		}
	}
}

// storeUnmounted stores the Snapshot of a claim that has no replica, and reports whether it did. The
// group shares the snapshot that the claim starts from, or has no member if the claim starts empty.
func (r *runner) storeUnmounted(ctx context.Context, s *v1alpha1.Snapshot) (bool, error) {
	state := r.State()
	cached := state.VolumeNamed(s.Namespace, s.Spec.Claim)
	// An empty snapshot must not make a schedule prune those of an earlier claim with this name.
	if cached == nil || cached.Status.Phase != v1alpha1.VolumePending || s.Labels[v1alpha1.LabelSchedule] != "" ||
		state.Classes[cached.Spec.Class].Bucket.URL == "" {
		return false, nil
	}
	o := &v1alpha1.VolumeObject{}
	if err := r.Live.Get(ctx, client.ObjectKeyFromObject(cached), o); err != nil {
		return false, err
	}
	g := inventory.Group{Name: s.Name, Time: s.CreationTimestamp.UTC(), Consistency: inventory.Crash}
	if from := volume.ActivityOf(o).Origin; from.Volume != "" && o.Status.Phase == v1alpha1.VolumePending {
		g.Members = []inventory.Member{{Volume: s.Spec.Claim, ID: pack.Volume(from.Volume), Number: pack.Number(from.Number), Time: g.Time}}
	} else if !datasource.NeverWritten(o) {
		return false, nil
	}
	// Record the group first. After an interruption the claim may be mounted or gone, and the next attempt
	// must still find the group's pin.
	s.Status.Class, s.Status.Message = o.Spec.Class, ""
	describeClaims(state, s.Namespace, g.Members)
	setStatus(&s.Status, g)
	if err := r.save(ctx, s, v1alpha1.SnapshotPending); err != nil {
		return false, err
	}
	return true, r.addUnmounted(ctx, s)
}

// addUnmounted adds the group that storeUnmounted has recorded in a Snapshot's status to the inventory.
func (r *runner) addUnmounted(ctx context.Context, s *v1alpha1.Snapshot) error {
	g := inventory.Group{Name: s.Name, Time: s.Status.Time.UTC(), Consistency: inventory.Crash}
	for _, v := range s.Status.Volumes {
		g.Members = append(g.Members, inventory.Member{Volume: v.Name, ID: pack.Volume(v.ID), Number: pack.Number(v.Number),
			Time: g.Time, Claim: v.Claim})
	}
	at := location{s.Namespace, s.Status.Class}
	switch err := r.inventory(at).Add(ctx, g); {
	case errors.Is(err, inventory.ErrExists) || errors.Is(err, catalogue.ErrNoSnapshot):
		return r.fail(ctx, s, err)
	case err != nil:
		return err
	}
	return r.saveImported(ctx, at, s, g)
}

// keepServed hands a single replica to the keeper if its pod has ended, so that the upload continues.
func (p *pods) keepServed(ctx context.Context, volume string) {
	var o v1alpha1.VolumeObject
	if p.Cached.Get(ctx, client.ObjectKey{Namespace: p.namespace, Name: volume}, &o) == nil {
		_, _ = datasource.KeeperNodes(ctx, p.Live, p.State(), &o) // repeated with the next request
	}
}
