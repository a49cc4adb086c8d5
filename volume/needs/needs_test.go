package needs_test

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
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/volumetest"
)

var monday = needs.Member{Group: "monday", VolumeID: "id", VolumeName: "data", Number: 7}

func covers(from needs.Objects, namespace string) bool {
	for _, need := range needs.Derive(from).Snapshots {
		if need.Covers(namespace, monday) {
			return true
		}
	}
	return false
}

func TestARestoreNeedsTheSnapshotThatItNames(t *testing.T) {
	for from, want := range map[string]bool{
		"@monday": true, "data@monday": true, "data@7": true, "id@7": true,
		"@tuesday": false, "data@8": false, "other@7": false,
		"": false, "data": false, "@latest": false, "@2026-03-01T14:05:00Z": false,
	} {
		o := volume.NewObject("shop", "restored", "backed", 1<<30, 1)
		o.Spec.From = from
		objects := needs.Objects{Volumes: []*v1alpha1.VolumeObject{o}}
		require.Equal(t, want, covers(objects, "shop"), from)
		require.False(t, covers(objects, "staging"), from)

		o.Status.Phase, o.Status.RestoredFrom = v1alpha1.VolumeReady, from
		require.False(t, covers(objects, "shop"), "%s was restored in full", from)
		o.Status.Cold.Bucket = "s3://b"
		require.Equal(t, want, covers(objects, "shop"), "%s is restored lazily", from)
		o.Status.Independent = true
		require.False(t, covers(objects, "shop"), from)
	}
}

func TestADeletedVolumeNeedsItsSourceUntilThePurge(t *testing.T) {
	o := volume.NewObject("shop", "clone", "backed", 1<<30, 1)
	o.Status.Source = v1alpha1.SourceStatus{ID: "id", Number: 7}
	for _, purge := range []bool{false, true} {
		objects := needs.Objects{Tombstones: []volume.Tombstone{{Volume: o, Purge: purge}}}
		_, keepsKey := needs.Derive(objects).Key("id")
		require.Equal(t, !purge, keepsKey)
		require.Equal(t, !purge, covers(objects, "shop"))
	}
}

func TestASnapshotNeedsTheKeysOfItsVolumes(t *testing.T) {
	s := v1alpha1.Snapshot{Status: v1alpha1.SnapshotStatus{Volumes: []v1alpha1.SnapshotVolume{{ID: "id"}}}}
	set := needs.Derive(needs.Objects{Snapshots: []v1alpha1.Snapshot{s}})
	for id, want := range map[string]bool{"id": true, "other": false} {
		_, needed := set.Key(id)
		require.Equal(t, want, needed, id)
	}
}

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
			objects, err := needs.Read(t.Context(), api, "shop")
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
		_, err := needs.Read(t.Context(), api, namespace)
		require.Equal(t, affected, err != nil, "namespace %q: %v", namespace, err)
	}
}
