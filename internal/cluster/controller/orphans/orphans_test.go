package orphans

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume/pvc"
)

// newConfig returns a cluster whose two classes share a bucket. The namespace shop has left the snapshots
// monday and golden there, and a retained VolumeSnapshotContent names golden.
func newConfig(t *testing.T) Config {
	kinds := runtime.NewScheme()
	require.NoError(t, errors.Join(corev1.AddToScheme(kinds), v1alpha1.AddToScheme(kinds), snapv1.AddToScheme(kinds), groupv1.AddToScheme(kinds)))
	content := &snapv1.VolumeSnapshotContent{Name: "retained", Spec: snapv1.VolumeSnapshotContentSpec{
		Driver: pvc.Driver, VolumeSnapshotRef: corev1.ObjectReference{Namespace: "shop", Name: "golden"},
		Source: snapv1.VolumeSnapshotContentSource{SnapshotHandle: new("shop/a/golden")}}}
	api := fake.NewClientBuilder().WithScheme(kinds).WithObjects(content).
		WithIndex(&corev1.Namespace{}, "metadata.name", func(o client.Object) []string { return []string{o.GetName()} }).Build()
	var class v1alpha1.VolumeClassSpec
	class.Bucket.URL = "s3://b"
	b := bucket.New(faulty.New(), bucket.Config{})
	c := Config{Live: api, Logger: slog.New(slog.DiscardHandler),
		State: func() *rules.State {
			return &rules.State{Classes: map[string]v1alpha1.VolumeClassSpec{"a": class, "b": class}}
		},
		Inventory: func(namespace, _ string) *inventory.Client { return &inventory.Client{Bucket: b, Tenant: namespace} }}
	for _, name := range []string{"monday", "golden"} {
		require.NoError(t, c.Inventory("shop", "a").Add(t.Context(), inventory.Group{Name: name}))
	}
	return c
}

// submit returns the response to a request of the given age, or nil if the request was deleted.
func submit(t *testing.T, c Config, r Request, age time.Duration) *Response {
	m := r.ConfigMap()
	m.CreationTimestamp = metav1.NewTime(time.Now().Add(-age))
	require.NoError(t, c.Live.Create(t.Context(), m))
	_, err := c.Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(m)})
	require.NoError(t, err)
	if apierrors.IsNotFound(c.Live.Get(t.Context(), client.ObjectKeyFromObject(m), m)) {
		return nil
	}
	response, err := ResponseOf(m)
	require.NoError(t, err)
	return response
}

func TestOnlyUnneededSnapshotsOfDeletedNamespacesAreDeleted(t *testing.T) {
	c, both := newConfig(t), Request{Namespace: "shop", Delete: []string{"monday", "golden"}}
	require.Nil(t, submit(t, c, both, Lifetime), "an old request is dropped")

	namespace := &corev1.Namespace{Name: "shop"}
	require.NoError(t, c.Live.Create(t.Context(), namespace))
	require.Contains(t, submit(t, c, both, 0).Errors[0], "namespace shop exists")
	require.NoError(t, c.Live.Delete(t.Context(), namespace))
	require.Len(t, submit(t, c, Request{Namespace: "shop"}, 0).Snapshots, 2)

	r := submit(t, c, both, 0)
	require.Equal(t, []string{"monday"}, r.Deleted)
	require.Contains(t, r.Errors[0], "VolumeSnapshotContent retained")
	left := submit(t, c, Request{Namespace: "shop"}, 0).Snapshots
	require.Len(t, left, 1)
	require.Equal(t, "golden", left[0].Name)
}
