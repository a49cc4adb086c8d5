package admission

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// podWithClaim returns a pod that mounts a claim, and has no annotations.
func podWithClaim(ns, name, claim string) *corev1.Pod {
	p := annotated(ns, name, nil)
	p.Annotations, p.Spec.Volumes = nil, []corev1.Volume{{Name: "data",
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}}
	return p
}

// claimOf creates a claim and its StorageClass.
func (k *k8s) claimOf(t *testing.T, ns, name, provisioner string) *corev1.PersistentVolumeClaim {
	class := &storagev1.StorageClass{Name: ns + name, Provisioner: provisioner}
	c := &corev1.PersistentVolumeClaim{Namespace: ns, Name: name,
		Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &class.Name,
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:   corev1.VolumeResourceRequirements{Requests: pvc.Storage(1 << 30)}}}
	require.NoError(t, k.client.Create(t.Context(), class))
	require.NoError(t, k.client.Create(t.Context(), c))
	return c
}

// addNode creates a node that is ready, until the test ends.
func (k *k8s) addNode(t *testing.T, node *corev1.Node) {
	require.NoError(t, k.client.Create(t.Context(), node))
	t.Cleanup(func() { require.NoError(t, k.client.Delete(context.WithoutCancel(t.Context()), node)) })
	node.Spec.Taints = nil
	require.NoError(t, k.client.Update(t.Context(), node))
}

func TestPodsWithClaims(t *testing.T) {
	k := realCluster(t)
	ns := k.namespace(t)
	ours := k.claimOf(t, ns, "ours", pvc.Driver)
	k.claimOf(t, ns, "foreign", "other.example")
	for _, c := range []struct {
		name, claim string
		change      func(*corev1.Pod)
		sidecar     bool
	}{
		{"a claim of Remora", "ours", nil, true},
		{"a claim that does not exist yet", "later", nil, true},
		{"a claim of another driver", "foreign", nil, false},
		{"an unmounted claim", "ours", func(p *corev1.Pod) { p.Spec.Containers[0].VolumeMounts = nil }, false},
		{"an opt-out", "ours", func(p *corev1.Pod) { p.Annotations = map[string]string{spec.KeyInject: "false"} }, false},
		{"a generic ephemeral volume", "", func(p *corev1.Pod) {
			p.Spec.Volumes[0].VolumeSource = corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{
				VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{Spec: ours.Spec}}}
		}, true},
	} {
		p := podWithClaim(ns, "p", c.claim)
		if c.change != nil {
			c.change(p)
		}
		require.NoError(t, k.client.Create(t.Context(), p, client.DryRunAll), c.name)
		require.Equal(t, c.sidecar, len(p.Spec.InitContainers) == 1 && slices.Contains(p.Spec.InitContainers[0].Args, "--claims"), c.name)
		require.Nil(t, p.Spec.Volumes[0].CSI, "%s: operators read the pod's entry, so it must stay", c.name)
	}
}

func TestAPodJoinsTheOwnerOfItsClaim(t *testing.T) {
	k := realCluster(t)
	ns, ctx := k.namespace(t), t.Context()
	claim, owner := k.claimOf(t, ns, "web", pvc.Driver), podWithClaim(ns, "owner", "web")
	guest := podWithClaim(ns, "guest", "web")
	require.NoError(t, k.client.Create(ctx, owner))
	require.NoError(t, k.client.Create(ctx, guest))
	o := &v1alpha1.VolumeObject{Namespace: ns, Name: "pvc-1",
		Spec:   v1alpha1.VolumeObjectSpec{Class: "replicated", Size: 1 << 30, Claim: "web"},
		Status: v1alpha1.VolumeObjectStatus{Replicas: 3, OwnerPod: owner.Name, OwnerUID: string(owner.UID), OwnerNode: "n2"}}
	o.Status.Guests = []v1alpha1.Guest{{Pod: guest.Name, UID: string(guest.UID)}}
	require.NoError(t, k.client.Create(ctx, o))
	require.NoError(t, k.client.Create(ctx, pvc.NewPersistentVolume(ns, o, claim, corev1.PersistentVolumeReclaimRetain)))
	claim.Spec.VolumeName = ns
	require.NoError(t, k.client.Update(ctx, claim))
	next := func() *corev1.Pod {
		p := podWithClaim(ns, "next", "web")
		p.OwnerReferences = owned(owner, "apps/v1", "ReplicaSet")
		return p
	}
	node := &corev1.Node{Name: "n2"}
	k.addNode(t, node)
	k.pinned(t, next, "n2")
	k.pinned(t, func() *corev1.Pod { p := next(); p.Spec.NodeSelector = map[string]string{"pool": "new"}; return p })
	cordon := func(on bool) {
		node.Spec.Unschedulable = on
		require.NoError(t, k.client.Update(ctx, node))
	}
	cordon(true)
	k.pinned(t, next)
	cordon(false)
	require.NoError(t, k.client.Delete(ctx, owner))
	k.pinned(t, next, "n2") // the guest is about to take over
	require.NoError(t, k.client.Delete(ctx, guest))
	k.pinned(t, next)

	onHost := next()
	onHost.Spec.HostUsers = new(false)
	require.NoError(t, k.client.Create(ctx, onHost, client.DryRunAll))
	require.Equal(t, "replicated", webhook.ProvisionedOf(owner.Annotations)[0].Class)
}
