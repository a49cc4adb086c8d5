package liveneeds_test

import (
	"context"
	"errors"
	"testing"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/liveneeds"
	"github.com/remora-storage/remora/volume/volumetest"
)

// TestReadMissesNoVolume deletes or undeletes a volume before each request of Read.
func TestReadMissesNoVolume(t *testing.T) {
	kinds := runtime.NewScheme()
	require.NoError(t, errors.Join(corev1.AddToScheme(kinds), v1alpha1.AddToScheme(kinds), snapv1.AddToScheme(kinds), groupv1.AddToScheme(kinds)))
	o := volumetest.Ready("db-0", "n1")
	o.Finalizers = nil
	tombstone := volume.Tombstone{Volume: o}.ConfigMap("")
	for name, states := range map[string][2]client.Object{"delete": {o, tombstone}, "undelete": {tombstone, o}} {
		for before := range 3 {
			requests := 0
			later := fake.NewClientBuilder().WithScheme(kinds).WithObjects(states[1]).Build()
			list := func(ctx context.Context, c client.WithWatch, into client.ObjectList, opts ...client.ListOption) error {
				if requests++; requests > before {
					c = later
				}
				return c.List(ctx, into, opts...)
			}
			api := fake.NewClientBuilder().WithScheme(kinds).WithObjects(states[0]).
				WithInterceptorFuncs(interceptor.Funcs{List: list}).Build()
			objects, err := liveneeds.Read(t.Context(), api, "shop")
			require.NoError(t, err)
			require.Positive(t, len(objects.Volumes)+len(objects.Tombstones), "%s before request %d", name, before)
		}
	}
}

func TestACorruptTombstoneAffectsOnlyItsNamespace(t *testing.T) {
	kinds := runtime.NewScheme()
	require.NoError(t, errors.Join(corev1.AddToScheme(kinds), v1alpha1.AddToScheme(kinds), snapv1.AddToScheme(kinds), groupv1.AddToScheme(kinds)))
	tombstone := volume.Tombstone{Volume: volumetest.Ready("db-0", "n1")}.ConfigMap("")
	tombstone.Data = nil
	api := fake.NewClientBuilder().WithScheme(kinds).WithObjects(tombstone).Build()
	for namespace, affected := range map[string]bool{"shop": true, "": true, "lab": false} {
		_, err := liveneeds.Read(t.Context(), api, namespace)
		require.Equal(t, affected, err != nil, "namespace %q: %v", namespace, err)
	}
}
