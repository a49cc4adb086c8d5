package dev

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/webhook/spec"
)

// threeReplicas returns a volume on the nodes a, b and c, whose pod runs on a, and its health.
func threeReplicas() (v1alpha1.Volume, map[string]status.Hosted) {
	v := v1alpha1.Volume{Namespace: "default", Name: "data-db-0", UID: "id", Phase: v1alpha1.VolumeReady, Replicas: 3,
		Nodes: []string{"a", "b", "c"}, OwnerNode: "a", OwnerPod: "db-0", OwnerUID: "uid"}
	hosted := map[string]status.Hosted{}
	for _, node := range v.Nodes {
		v.Members = append(v.Members, v1alpha1.Member{Replica: node, Node: node, Role: v1alpha1.RoleVoter})
		hosted[node] = status.Hosted{State: status.InSync}
	}
	return v, hosted
}

func TestRulesDecideTheFailover(t *testing.T) {
	v, hosted := threeReplicas()
	pod := &podSpec{namespace: "default", name: "db-0", node: "a"}
	pod.spec.Volumes = []spec.Volume{{Name: "data"}}
	assert.Equal(t, rules.ForceDelete, newClusterView([]string{"b", "c", "d"}, hosted, v).failover(pod).Verb)

	hosted["b"] = status.Hosted{State: status.Syncing}
	refused := newClusterView([]string{"b", "c", "d"}, hosted, v).failover(pod)
	assert.Equal(t, rules.Notify, refused.Verb)
	assert.Contains(t, refused.Message, "has no in-sync quorum")
}

func TestThePodOfASharedVolumeFailsOver(t *testing.T) {
	v, hosted := threeReplicas()
	v.Name, v.Shared, v.OwnerPod, v.OwnerUID = "media", true, "", ""
	v.Clients = []v1alpha1.Client{{Pod: "web-0", UID: "uid", Node: "a"}}
	pod := &podSpec{namespace: "default", name: "web-0", node: "a"}
	pod.spec.Volumes = []spec.Volume{{Name: "data", SharedVolume: "media"}}
	a := newClusterView([]string{"b", "c", "d"}, hosted, v).failover(pod)
	assert.Equal(t, rules.ForceDelete, a.Verb, a.Message)
}

func TestRulesReplaceOnlyDeletedNodes(t *testing.T) {
	v, hosted := threeReplicas()
	awaited := newClusterView([]string{"a", "b", "d"}, hosted, v)
	awaited.Nodes["c"] = rules.Node{Object: &corev1.Node{}}
	_, err := awaited.change(&v, policyHorizon)
	require.ErrorIs(t, err, authority.ErrUnchanged)

	_, err = newClusterView([]string{"a", "b", "d"}, hosted, v).change(&v, policyHorizon)
	require.NoError(t, err)
	assert.Equal(t, []string{"a", "b", "d"}, v.Nodes)
}
