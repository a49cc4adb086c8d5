package classes

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/admintest"
)

// racedClient calls race once, just after the first read.
type racedClient struct {
	client.Client
	race func()
}

func (c *racedClient) Get(ctx context.Context, key client.ObjectKey, o client.Object, options ...client.GetOption) error {
	err := c.Client.Get(ctx, key, o, options...)
	if race := c.race; race != nil {
		c.race = nil
		race()
	}
	return err
}

func TestAllowBlockKeepsAConcurrentChange(t *testing.T) {
	for _, name := range []string{"archive", "replicated"} { // the second is built in, and has no object yet
		_, objects := admintest.Cluster(t, nil)
		raced := &racedClient{Client: objects}
		c := &admin.Cluster{Objects: raced, Out: io.Discard}
		raced.race = func() { require.NoError(t, AllowBlock(t.Context(), c, name, []string{"lab"})) }
		require.NoError(t, AllowBlock(t.Context(), c, name, []string{"shop"}), name)

		class := &unstructured.Unstructured{}
		class.SetAPIVersion(v1alpha1.APIVersion)
		class.SetKind(v1alpha1.KindVolumeClass)
		require.NoError(t, objects.Get(t.Context(), client.ObjectKey{Name: name}, class))
		allowed, _, err := unstructured.NestedStringSlice(class.Object, "spec", "blockNamespaces")
		require.NoError(t, err)
		require.Equal(t, []string{"lab", "shop"}, allowed, name)
	}
}

func TestAllowExistingBlockKeepsToItsNamespace(t *testing.T) {
	for namespace, want := range map[string][]string{"lab": {"lab"}, "": {"lab", "shop"}} {
		_, objects := admintest.Cluster(t, nil)
		for _, user := range []string{"lab", "shop"} {
			require.NoError(t, objects.Create(t.Context(), &v1alpha1.VolumeObject{Namespace: user, Name: "disk",
				Spec: v1alpha1.VolumeObjectSpec{Class: "archive", FS: "ext4"}}))
		}
		require.NoError(t, AllowExistingBlock(t.Context(), &admin.Cluster{Objects: objects, Namespace: namespace, Out: io.Discard}))

		class := &unstructured.Unstructured{}
		class.SetAPIVersion(v1alpha1.APIVersion)
		class.SetKind(v1alpha1.KindVolumeClass)
		require.NoError(t, objects.Get(t.Context(), client.ObjectKey{Name: "archive"}, class))
		allowed, _, err := unstructured.NestedStringSlice(class.Object, "spec", "blockNamespaces")
		require.NoError(t, err)
		require.Equal(t, want, allowed)
	}
}
