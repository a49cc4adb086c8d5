package controller_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// TestClassesHaveTheirSealing checks the field by which a clone is matched with its source.
func TestClassesHaveTheirSealing(t *testing.T) {
	class := &unstructured.Unstructured{Object: map[string]any{"apiVersion": v1alpha1.APIVersion, "kind": v1alpha1.KindVolumeClass,
		"metadata": map[string]any{"name": "plain"}, "spec": map[string]any{"sealing": "off"}}}
	var s rules.State
	require.NoError(t, reader.ReadClasses(t.Context(), fake.NewClientBuilder().WithObjects(class).Build(), &s))
	require.Equal(t, v1alpha1.SealingOff, s.Classes["plain"].Sealing)
}
