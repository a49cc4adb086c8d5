package snapshots

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/volumetest"
)

// sharedPods returns the pods a, b and c, which are the clients of the claim "www". The keeper on n2
// owns its volume.
func sharedPods(t *testing.T) *pods {
	w, o := newWorld(t), volumetest.Shared()
	o.Spec.Class, o.Status.OwnerNode = shop.class, "n2"
	s := w.State()
	s.Volumes, s.Bound = []*v1alpha1.VolumeObject{o}, map[string]*v1alpha1.VolumeObject{"shop/www": o}
	s.Nodes = map[string]rules.Node{}
	for _, m := range o.Status.Members {
		s.Nodes[m.Node] = rules.Node{Object: &corev1.Node{}, Report: &health.Node{Replicas: map[string]health.Replica{
			health.ReplicaKey(o.ID(), m.Replica): {Hosted: status.Hosted{State: status.InSync, Leader: "1"}}}}}
	}
	for _, name := range []string{"a", "b", "c"} {
		o.Status.Clients = append(o.Status.Clients, volumetest.Client(name, "n4"))
		s.Pods = append(s.Pods, &corev1.Pod{Namespace: "shop", Name: name, UID: types.UID(name),
			Status: corev1.PodStatus{Phase: corev1.PodRunning},
			Spec: corev1.PodSpec{NodeName: "n4", Containers: []corev1.Container{{VolumeMounts: []corev1.VolumeMount{{Name: "root"}}}},
				Volumes: []corev1.Volume{{Name: "root",
					PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "www"}}}}})
	}
	return w.podsOf("shop")
}

// volumeCounts returns the number of volumes of each pod.
func volumeCounts(chosen []group.Pod) map[string]int {
	counts := map[string]int{}
	for _, pod := range chosen {
		counts[pod.Name] = len(pod.Volumes)
	}
	return counts
}

func TestASharedClaimIsTakenOnceByItsOwner(t *testing.T) {
	hooks := v1alpha1.Hooks{Before: []v1alpha1.Hook{{Command: []string{"sync"}}}}
	for name, c := range map[string]struct {
		spec v1alpha1.SnapshotSpec
		want map[string]int
	}{
		"claim":            {v1alpha1.SnapshotSpec{Claim: "www"}, map[string]int{"": 1}},
		"claim with hooks": {v1alpha1.SnapshotSpec{Claim: "www", Hooks: hooks}, map[string]int{"a": 1, "b": 0, "c": 0}},
		"pods":             {v1alpha1.SnapshotSpec{Hooks: hooks}, map[string]int{"a": 1, "b": 0, "c": 0}},
	} {
		p := sharedPods(t)
		chosen, class, err := p.choose(t.Context(), c.spec)
		require.NoError(t, err, name)
		require.Equal(t, shop.class, class, name)
		require.Equal(t, c.want, volumeCounts(chosen), name)

		var called string
		p.Access.CallSidecar = func(_ context.Context, node, _ string, r snapshotapi.Request) (snapshotapi.Reply, error) {
			called = node + " " + r.Volume
			return snapshotapi.Reply{}, nil
		}
		_, err = p.Call(t.Context(), chosen[0].Name, snapshotapi.Request{Volume: chosen[0].Volumes[0].Name})
		require.NoError(t, err, name)
		require.Equal(t, "n2 data-www", called, name)
	}
}

func TestHooksRunOnlyInRunningClients(t *testing.T) {
	p := sharedPods(t)
	p.byName["b"].Status.Phase = corev1.PodPending
	hooks := v1alpha1.Hooks{Before: []v1alpha1.Hook{{Command: []string{"sync"}}}}
	_, _, err := p.choose(t.Context(), v1alpha1.SnapshotSpec{Hooks: hooks})
	require.ErrorAs(t, err, &transientError{})
	_, _, err = p.choose(t.Context(), v1alpha1.SnapshotSpec{})
	require.NoError(t, err)
	chosen, _, err := p.choose(t.Context(), v1alpha1.SnapshotSpec{Claim: "www", Hooks: hooks})
	require.NoError(t, err)
	require.Equal(t, map[string]int{"a": 1, "c": 0}, volumeCounts(chosen))
}

func TestTheAfterHooksOfAnInterruptedSnapshotRunInTheClients(t *testing.T) {
	p := sharedPods(t)
	p.byName["b"].Labels = map[string]string{"app": "web"}
	member := inventory.Member{Volume: "www", ID: pack.Volume(p.State().Volumes[0].ID())}
	resumed := []group.Pod{p.ownerOf(member, shop.class)}
	require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 1}, volumeCounts(p.withClients(resumed, v1alpha1.SnapshotSpec{Claim: "www"})))
	selector := &metav1.LabelSelector{MatchLabels: p.byName["b"].Labels}
	require.Equal(t, map[string]int{"b": 1}, volumeCounts(p.withClients(resumed, v1alpha1.SnapshotSpec{Selector: selector})))
}

func TestDeletingTheObjectCancelsAnUpload(t *testing.T) {
	for name, cause := range map[string]error{"deleted": errSnapshotDeleted, "controller stops": context.Canceled} {
		p, canceled := sharedPods(t), false
		p.Access.CallSidecar = func(ctx context.Context, _, _ string, r snapshotapi.Request) (snapshotapi.Reply, error) {
			canceled = canceled || r.Op == snapshotapi.Cancel
			return snapshotapi.Reply{}, ctx.Err()
		}
		o := &v1alpha1.Snapshot{Namespace: "shop", Name: "first", Status: v1alpha1.SnapshotStatus{
			Phase: v1alpha1.SnapshotUploading, Class: shop.class,
			Volumes: []v1alpha1.SnapshotVolume{{Name: "www", ID: p.State().Volumes[0].ID(), Node: "n2", Time: metav1.Now()}}}}
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)
		err := p.store(ctx, o, p.resume(ctx, o))
		require.Equal(t, name == "deleted", canceled, name)
		require.Equal(t, canceled, err == nil, "%s: %v", name, err)
	}
}
