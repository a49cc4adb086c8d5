package node_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/internal/apipath"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
)

// TestInvalidNamesAreNeverRequested puts a path into each field that a tenant controls, that names
// another object, and that Kubernetes does not validate.
func TestInvalidNamesAreNeverRequested(t *testing.T) {
	const outside, why = "../../bank/other", "not a valid Kubernetes name"
	r := newRig(t, nil)
	for i, ref := range []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "DaemonSet", Name: outside},
		{APIVersion: "apps/v1", Kind: outside, Name: "db"}, {APIVersion: "batch/v1", Kind: "Job", Name: outside}} {
		ref.Controller = new(true)
		p := r.api.pod("default", "owned-"+string(rune('a'+i)), "n1", []string{"data"}, func(p *corev1.Pod) {
			p.OwnerReferences = []metav1.OwnerReference{ref}
		})
		assert.Error(t, r.publishMount(p, "data"), "%v", ref)
	}

	attributes := map[string]string{"kind": "local", "volume": "scratch", "class": outside, "size": "1048576"}
	local := r.api.pod("default", "local", "n1", nil, func(p *corev1.Pod) {
		p.Spec.Volumes = []corev1.Volume{{Name: "scratch",
			CSI: &corev1.CSIVolumeSource{Driver: node.Driver, VolumeAttributes: attributes}}}
	})
	assert.ErrorContains(t, r.publish(local, "scratch", attributes), why)

	r.provision(func(b boundClaim) { b.claim.Spec.VolumeName = outside })
	claimed := r.claimPod("volume-name", "n1")
	assert.ErrorContains(t, r.publishClaim(claimed), why)
	claimed = r.claimPod("claim-name", "n1")
	claimed.Spec.Volumes[len(claimed.Spec.Volumes)-1].PersistentVolumeClaim.ClaimName = outside
	r.api.put("/api/v1/namespaces/default/pods/"+claimed.Name, claimed)
	assert.ErrorContains(t, r.publishClaim(claimed), why)

	api, err := kube.New(r.api.kubeconfig(t.TempDir()), "test")
	require.NoError(t, err)
	_, err = api.Read(t.Context(), "/api/v1/namespaces/default/pods/"+outside, &corev1.Pod{})
	assert.ErrorIs(t, err, apipath.ErrInvalid)

	r.api.mu.Lock()
	defer r.api.mu.Unlock()
	for path := range r.api.reads {
		assert.False(t, strings.Contains(path, "bank"), "the plugin requested %s", path)
	}
}
