package spec

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// recordingReader responds to every request with the same document, and records the paths.
type recordingReader struct {
	document any
	paths    []string
}

func (r *recordingReader) Read(_ context.Context, path string, into any) (bool, error) {
	r.paths = append(r.paths, path)
	text, err := json.Marshal(r.document)
	if err != nil {
		return false, err
	}
	return true, json.Unmarshal(text, into)
}

func TestInvalidOwnerIsNeverRequested(t *testing.T) {
	controlledBy := func(ref metav1.OwnerReference) metav1.ObjectMeta {
		ref.Controller = new(true)
		return metav1.ObjectMeta{Namespace: "shop", GenerateName: "p-", OwnerReferences: []metav1.OwnerReference{ref}}
	}
	const outside = "../../bank/jobs/x"
	for _, ref := range []metav1.OwnerReference{
		{APIVersion: "batch/v1", Kind: "Job", Name: outside},
		{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web/scale"},
		{APIVersion: "apps/v1/namespaces/bank", Kind: "ReplicaSet", Name: "web"},
		{APIVersion: "example.com/../apps/v1", Kind: "Rollout", Name: "web"},
		{APIVersion: "example.com/v1", Kind: "Rollout", Name: outside},
	} {
		api := &recordingReader{}
		_, err := Owners{API: api}.Slot(t.Context(), &corev1.Pod{ObjectMeta: controlledBy(ref)}, nil)
		require.ErrorAs(t, err, new(Problem), "%v", ref)
		require.Empty(t, api.paths, "%v", ref)
	}

	// The tenant also controls the owner references of its ReplicaSets.
	api := &recordingReader{document: object{
		Metadata: controlledBy(metav1.OwnerReference{APIVersion: "apps/v1", Kind: "Deployment", Name: outside})}}
	_, err := Owners{API: api}.Replicas(t.Context(), "shop", Slot{scaledBy: owner{"apps/v1", "ReplicaSet", "web"}})
	require.ErrorAs(t, err, new(Problem))
	require.Equal(t, []string{"/apis/apps/v1/namespaces/shop/replicasets/web"}, api.paths)
}
