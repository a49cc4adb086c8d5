package bucketmove

import (
	"context"
	"testing"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/access"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

func newAPI(t *testing.T, objects ...client.Object) client.Client {
	kinds := runtime.NewScheme()
	add := runtime.NewSchemeBuilder(scheme.AddToScheme, v1alpha1.AddToScheme, snapv1.AddToScheme, groupv1.AddToScheme)
	require.NoError(t, add.AddToScheme(kinds))
	return fake.NewClientBuilder().WithScheme(kinds).WithObjects(objects...).Build()
}

func TestASiteWithStandbysLeavesOnlyALostBucket(t *testing.T) {
	o := volume.NewObject("shop", "data", "dr", 1<<30, 1)
	o.Status.Standby.Role = v1alpha1.SiteActive
	var outage error
	j := &job{classes: []string{"dr"}, confirmed: true, Live: newAPI(t),
		State:  func() *rules.State { return &rules.State{Volumes: []*v1alpha1.VolumeObject{o}} },
		Access: &access.Client{ListTenants: func(context.Context, volume.BucketRef) ([]string, error) { return nil, outage }}}
	_, err := j.skipsCopy(t.Context())
	require.ErrorContains(t, err, "shop/data can have standbys")

	outage = bucket.ErrUnavailable
	skip, err := j.skipsCopy(t.Context())
	require.NoError(t, err)
	require.True(t, skip)
}

func TestANamespaceWithAnUnfinishedPurgeStaysWithItsClass(t *testing.T) {
	first := v1alpha1.BucketSpec{URL: "s3://first"}
	state := &rules.State{Classes: map[string]v1alpha1.VolumeClassSpec{"staying": {Bucket: first}}}
	listed := func(context.Context, volume.BucketRef) ([]string, error) { return []string{"lab", "shop"}, nil }
	for name, c := range map[string]struct {
		status v1alpha1.VolumeObjectStatus
		want   []string
	}{
		"cold data": {v1alpha1.VolumeObjectStatus{Cold: v1alpha1.ColdStatus{Class: "staying", Bucket: first.URL}}, []string{"shop"}},
		"a source":  {v1alpha1.VolumeObjectStatus{Source: v1alpha1.SourceStatus{Kind: v1alpha1.SourceClaim}}, []string{"shop"}},
		"no pins":   {v1alpha1.VolumeObjectStatus{}, []string{"lab", "shop"}},
	} {
		o := volume.NewObject("lab", "clone", "staying", 1<<30, 1)
		o.Status = c.status
		o.Status.ID = "id"
		j := &job{classes: []string{"moving"}, from: first, State: func() *rules.State { return state },
			Live: newAPI(t, volume.Tombstone{Volume: o, Purge: true}.ConfigMap("")), Access: &access.Client{ListTenants: listed}}
		tenants, err := j.selectTenants(t.Context())
		require.NoError(t, err, name)
		require.Equal(t, c.want, tenants, name)
	}
}

func TestAMoveNamesThePurgeThatItWaitsFor(t *testing.T) {
	first := v1alpha1.BucketSpec{URL: "s3://first"}
	state := &rules.State{
		Classes: map[string]v1alpha1.VolumeClassSpec{"moving": {Bucket: first}, "staying": {Bucket: first}},
		Nodes:   map[string]rules.Node{"n1": {Object: &corev1.Node{}, Report: &health.Node{}}, "n2": {Object: &corev1.Node{}}}}
	listed := func(context.Context, volume.BucketRef) ([]string, error) { return []string{"shop"}, nil }
	cold := func(name, class string) *v1alpha1.VolumeObject {
		o := volume.NewObject("shop", name, class, 1<<30, 1)
		o.UID, o.Status.ID, o.Status.Nodes = types.UID(name), name, []string{"gone", "n1", "n2"}
		o.Status.Cold = v1alpha1.ColdStatus{Class: class, Bucket: first.URL}
		return o
	}
	purged := func(class string) client.Object {
		return volume.Tombstone{Volume: cold("old", class), Purge: true}.ConfigMap("")
	}
	refusal := func(objects ...client.Object) error {
		j := &job{classes: []string{"moving"}, from: first, State: func() *rules.State { return state },
			Live: newAPI(t, objects...), Access: &access.Client{ListTenants: listed}}
		_, err := j.selectTenants(t.Context())
		return err
	}
	for live, deleted := range map[string]string{"moving": "staying", "staying": "moving"} {
		err := refusal(cold("data", live), purged(deleted))
		require.ErrorContains(t, err, "purge of the deleted Volume shop/old")
		require.ErrorContains(t, err, "fix: repair node n2, or delete its Node object")
	}
	// The end of the purge would not help here.
	require.ErrorContains(t, refusal(cold("data", "moving"), cold("logs", "staying"), purged("staying")), "can only move together")

	delete(state.Nodes, "n2")
	require.ErrorContains(t, refusal(cold("data", "moving"), purged("staying")), "fix: wait")
}
