package snapshots

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

// A Snapshot with spec.claim addresses a replica instead of a pod. The node plugin delivers its
// requests to whichever process serves that replica, so the pod may start or end during the upload.

// replicaAddress names the replica of a Volume on a node.
type replicaAddress struct{ node, volume string }

// chooseClaim is like choose, for spec.claim. It sets p.replica.
func (p *pods) chooseClaim(ctx context.Context, s v1alpha1.SnapshotSpec) (_ []group.Pod, class string, _ error) {
	o := p.bound[p.namespace+"/"+s.Claim]
	if o == nil {
		return nil, "", transientError{fmt.Errorf("claim %s does not exist, is not bound, or belongs to another driver", s.Claim)}
	}
	if class = o.Spec.Class; p.classes[class].Bucket.URL == "" {
		return nil, "", fmt.Errorf("claim %s has no bucket: give class %s a spec.bucket, and restart the claim's pods", s.Claim, class)
	}
	chosen := []group.Pod{p.ownerOf(inventory.Member{Volume: s.Claim, ID: pack.Volume(o.ID())}, class)}
	hooks := len(s.Hooks.Before)+len(s.Hooks.After) > 0
	if o.KeeperOwned() && hooks {
		return p.chooseClients(s, o, chosen[0].Volumes[0])
	} else if state := p.State(); (o.KeeperOwned() || !state.InUse(o)) && !hooks {
		nodes, err := datasource.KeeperNodes(ctx, p.Live, state, o)
		if err != nil {
			return nil, "", transientError{err}
		}
		p.replica = replicaAddress{nodes[0], o.Name}
		return chosen, class, nil
	}
	pod := p.byName[o.Status.OwnerPod]
	if !p.hasOwner(o) || pod.Status.Phase != corev1.PodRunning || pod.DeletionTimestamp != nil {
		return nil, "", notRunning("the pod of claim %s is not running", s.Claim)
	}
	p.replica = replicaAddress{pod.Spec.NodeName, o.Name}
	chosen, err := group.Select(s, chosen) // checks the hooks
	return chosen, class, err
}

// chooseClients is chooseClaim for a volume that is shared across nodes. The hooks run in all of its pods.
func (p *pods) chooseClients(s v1alpha1.SnapshotSpec, o *v1alpha1.VolumeObject, v group.Volume) (chosen []group.Pod, class string, _ error) {
	v.Shared = true
	for _, c := range o.Status.Clients {
		if pod := p.byName[c.Pod]; pod != nil && string(pod.UID) == c.UID && pod.Status.Phase == corev1.PodRunning && pod.DeletionTimestamp == nil {
			d := p.describe(pod)
			d.Volumes = []group.Volume{v}
			chosen = append(chosen, d)
		}
	}
	if len(chosen) == 0 {
		return nil, "", notRunning("no pod of claim %s is running", s.Claim)
	}
	p.replica = replicaAddress{o.Status.OwnerNode, o.Name}
	chosen, err := group.Select(s, chosen)
	return chosen, o.Spec.Class, err
}

// resumeClaim restores p.replica from the status of a Snapshot.
func (p *pods) resumeClaim(v v1alpha1.SnapshotVolume) {
	for _, o := range p.volumes {
		if v.Node != "" && o.ID() == v.ID {
			p.replica = replicaAddress{v.Node, o.Name}
		}
	}
}

// storeUnmounted stores the Snapshot of a claim that has no replica, and reports whether it did. The
// group shares the snapshot that the claim starts from, or has no member if the claim starts empty.
func (r *runner) storeUnmounted(ctx context.Context, s *v1alpha1.Snapshot) (bool, error) {
	state := r.State()
	cached := state.Bound[s.Namespace+"/"+s.Spec.Claim]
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
	if from := o.Status.Source; from.ID != "" && o.Status.Phase == v1alpha1.VolumePending {
		g.Members = []inventory.Member{{Volume: s.Spec.Claim, ID: pack.Volume(from.ID), Number: pack.Number(from.Number), Time: g.Time}}
	} else if !datasource.NeverWritten(o) {
		return false, nil
	}
	// Record the group first. After an interruption the claim may be mounted or gone, and the next attempt
	// must still find the group's pin.
	s.Status.Class, s.Status.Message = o.Spec.Class, ""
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
		g.Members = append(g.Members, inventory.Member{Volume: v.Name, ID: pack.Volume(v.ID), Number: pack.Number(v.Number), Time: g.Time})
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
func (p *pods) keepServed(ctx context.Context) {
	var o v1alpha1.VolumeObject
	if p.Cached.Get(ctx, client.ObjectKey{Namespace: p.namespace, Name: p.replica.volume}, &o) == nil {
		_, _ = datasource.KeeperNodes(ctx, p.Live, p.State(), &o) // repeated with the next request
	}
}
