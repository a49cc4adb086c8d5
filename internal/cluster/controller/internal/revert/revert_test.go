package revert

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

// newPair returns the reconciler of a cluster in which two volumes are being reverted to monday/1. request
// is the leader's annotation.
func newPair(t *testing.T, request string, leader, follower v1alpha1.RevertPhase) *Reconciler {
	kinds := runtime.NewScheme()
	require.NoError(t, v1alpha1.AddToScheme(kinds))
	// The default tracker cannot compute the managed fields of unsigned integers.
	tracker := clienttesting.NewObjectTracker(kinds, serializer.NewCodecFactory(kinds).UniversalDecoder())
	api, state := fake.NewClientBuilder().WithScheme(kinds).WithObjectTracker(tracker).Build(), &rules.State{}
	volumes := []v1alpha1.RevertVolume{{Name: "data", ID: "1"}, {Name: "log", ID: "2"}}
	for i, v := range volumes {
		o := volume.NewObject("shop", v.Name, "backed", 1<<30, 3)
		o.UID = types.UID(v.ID)
		o.Status.Revert = v1alpha1.RevertStatus{ID: "a", Request: "monday/1", Phase: follower, Volumes: volumes, Safety: "safety"}
		if i == 0 {
			volume.SetReverts(o, 1)
			o.Annotations[v1alpha1.AnnotationRevert], o.Status.Revert.Phase = request, leader
		}
		require.NoError(t, api.Create(t.Context(), o))
		state.Volumes = append(state.Volumes, o)
	}
	return &Reconciler{Live: api, Cached: api, State: func() *rules.State { return state },
		Record: func(context.Context, rules.Object, rules.Event) {}}
}

func reconcileLeader(t *testing.T, r *Reconciler) {
	_, err := r.Reconcile(t.Context(), pvc.HandleOf(r.State().Volumes[0]))
	require.NoError(t, err)
}

func TestALeaderThatEtcdHasRolledBackCatchesUp(t *testing.T) {
	for _, request := range []string{"monday/1", ""} {
		r := newPair(t, request, v1alpha1.RevertVerifying, v1alpha1.RevertWriting)
		reconcileLeader(t, r)
		for _, o := range r.State().Volumes {
			require.NoError(t, r.Live.Get(t.Context(), client.ObjectKeyFromObject(o), o))
			require.Equal(t, v1alpha1.RevertWriting, o.Status.Revert.Phase, "%s, request %q", o.Name, request)
		}
	}
}

func TestTheSafetySnapshotWaitsUntilTheStateShowsTheEviction(t *testing.T) {
	r := newPair(t, "monday/1", v1alpha1.RevertSaving, v1alpha1.RevertSaving)
	key, follower := client.ObjectKey{Namespace: "shop", Name: "safety"}, r.State().Volumes[1]
	follower.Status.OwnerUID = "former pod"
	reconcileLeader(t, r)
	require.True(t, apierrors.IsNotFound(r.Live.Get(t.Context(), key, &v1alpha1.Snapshot{})))

	follower.Status.OwnerUID = ""
	reconcileLeader(t, r)
	require.NoError(t, r.Live.Get(t.Context(), key, &v1alpha1.Snapshot{}))
}
