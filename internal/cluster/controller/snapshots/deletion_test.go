package snapshots

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/webhook/spec"
)

// users returns the objects that will look up the snapshot "first" by its name or number.
func users() map[string]client.Object {
	return map[string]client.Object{
		"content":           contentOf("first"),
		"restore by name":   pendingRestore("data@first"),
		"restore by number": pendingRestore("data@1"),
		"unbound claim": &corev1.PersistentVolumeClaim{Namespace: "shop", Name: "rescue",
			Annotations: map[string]string{"remora.dev/from": "data@first"}},
		"pending pod": restoringPod(corev1.PodPending),
	}
}

// restoringPod returns a pod of the StatefulSet "copy", whose annotated volume is restored from "first".
func restoringPod(phase corev1.PodPhase) *corev1.Pod {
	pod := &corev1.Pod{Namespace: "shop", Name: "copy-0",
		Annotations:     map[string]string{spec.KeyVolumes: "data"},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "copy", Controller: new(true)}}}
	pod.Spec.InitContainers = []corev1.Container{{Name: "remora",
		Env: []corev1.EnvVar{{Name: spec.BucketVariable, Value: `{"data": {"from": "data@first"}}`}}}}
	pod.Status.Phase = phase
	return pod
}

func TestRetentionWaitsForTheLastPodOfAStatefulSet(t *testing.T) {
	w := newWorld(t)
	w.addSnapshot("first", "")
	set := &appsv1.StatefulSet{Namespace: "shop", Name: "copy",
		Spec: appsv1.StatefulSetSpec{Replicas: new(int32(2))}, Status: appsv1.StatefulSetStatus{Replicas: 1}}
	w.create(set)
	w.create(restoringPod(corev1.PodRunning))
	w.addSnapshot("second", "")
	require.Equal(t, []string{"first", "second"}, w.restorable())

	set.Status.Replicas = 2
	require.NoError(t, w.Live.Status().Update(t.Context(), set))
	w.addSnapshot("third", "")
	require.Equal(t, []string{"third"}, w.restorable())
}

func TestAFinishedRestoreHoldsNoSnapshot(t *testing.T) {
	w := newWorld(t)
	w.addSnapshot("first", "")
	claim := users()["unbound claim"].(*corev1.PersistentVolumeClaim)
	claim.Spec.VolumeName, claim.Status.Phase = "pv", corev1.ClaimBound
	restored := volume.NewObject("shop", "data-copy-0", shop.class, 1<<30, 1)
	restored.Status.Phase, restored.Status.RestoredFrom = v1alpha1.VolumeReady, "data@first"
	for _, o := range []client.Object{claim, restored, restoringPod(corev1.PodPending)} { // the pod is restarting
		w.create(o)
	}
	w.addSnapshot("second", "")
	require.Equal(t, []string{"second"}, w.restorable())
}

func TestRetentionSparesWhatIsNeeded(t *testing.T) {
	for retention, schedule := range map[string]string{"schedule": "nightly", "class": ""} {
		for name, user := range users() {
			t.Run(retention+"/"+name, func(t *testing.T) {
				w := newWorld(t)
				w.addSnapshot("first", schedule)
				w.create(user)
				w.addSnapshot("second", schedule)
				w.addSnapshot("third", schedule)
				require.Equal(t, []string{"first", "third"}, w.restorable())
				require.Equal(t, v1alpha1.SnapshotStored, w.snapshot("first").Status.Phase)
				require.NotContains(t, w.events, "PruneFailed")

				require.NoError(t, w.Live.Delete(t.Context(), user))
				w.addSnapshot("fourth", schedule)
				require.Equal(t, []string{"fourth"}, w.restorable())
				require.False(t, w.stored(1))
				require.Empty(t, w.snapshot("first").Name)
			})
		}
	}
}

func TestRetentionSparesTheSnapshotsOfAnotherCluster(t *testing.T) {
	for _, series := range []string{"nightly", "", schedule.ClassSeries(shop.class)} {
		w, ctx := newWorld(t), t.Context()
		class := w.State().Classes[shop.class]
		class.Snapshots.Schedule = "@daily"
		w.State().Classes[shop.class] = class
		require.NoError(t, w.inventory(shop).Register(ctx, inventory.Volume{Name: "data", ID: "foreign"}, ""))
		for _, name := range []string{"foreign-1", "foreign-2"} {
			w.storeGroup(&catalogue.Client{Bucket: w.catalog.Bucket, Volume: "foreign"}, name, series)
		}
		w.addSnapshot("own-1", series)
		w.addSnapshot("own-2", series)
		if series != "" {
			waiting := w.snapshot("own-2")
			waiting.Status.Phase = v1alpha1.SnapshotUploading // as while the bucket is full
			require.NoError(t, w.prune(ctx, waiting))
		}
		inv, err := w.inventory(shop).Read(ctx)
		require.NoError(t, err)
		var left []string
		for _, g := range inv.Groups {
			left = append(left, g.Name)
		}
		require.Equal(t, []string{"foreign-1", "foreign-2", "own-2"}, left, "series %q", series)
	}
}

func TestEachVolumeOfAGroupFollowsItsOwnClass(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	keepsAll := w.State().Classes[shop.class]
	keepsAll.Snapshots.Keep = nil
	w.State().Classes["archive"] = keepsAll
	for id, class := range map[string]string{"id": shop.class, "other": "archive"} {
		o := volume.NewObject("shop", id, class, 1<<30, 1)
		o.Status.ID = id
		w.State().Volumes = append(w.State().Volumes, o)
	}
	require.NoError(t, w.inventory(shop).Register(ctx, inventory.Volume{Name: "other", ID: "other"}, ""))
	other := &catalogue.Client{Bucket: w.catalog.Bucket, Volume: "other"}
	for _, n := range []string{"1", "2"} {
		w.storeGroup(w.catalog, "own-"+n, "")
		w.storeGroup(other, "other-"+n, "")
	}
	for _, class := range []string{"archive", shop.class} { // that of the group's first volume
		both := &v1alpha1.Snapshot{Namespace: "shop", Status: v1alpha1.SnapshotStatus{Phase: v1alpha1.SnapshotStored,
			Class: class, Volumes: []v1alpha1.SnapshotVolume{{ID: "id"}, {ID: "other"}}}}
		require.NoError(t, w.pruneByClass(ctx, both))
		inv, err := w.inventory(shop).Read(ctx)
		require.NoError(t, err)
		require.Nil(t, inv.Group("own-1"), class)
		require.Len(t, inv.Groups, 3, class)
	}
}

func TestRetentionKeepsTheLatestStateWhateverTheClocks(t *testing.T) {
	for _, schedule := range []string{"nightly", ""} {
		w := newWorld(t)
		w.addSnapshot("first", schedule)
		w.now = w.now.Add(-5 * time.Minute)
		w.addSnapshot("second", schedule)
		require.Contains(t, w.restorable(), "second", "schedule %q", schedule)
	}
}

func TestADeletionOfWhatIsNeededIsRefused(t *testing.T) {
	for name, user := range users() {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.addSnapshot("first", "")
			w.create(user)
			require.NoError(t, w.requestDeletion("first"))
			require.Equal(t, []string{"first"}, w.restorable())
			require.Contains(t, w.events["DeletionRefused"], user.GetName())
			require.False(t, deleteRequested(w.snapshot("first")), "the request must not take effect later")

			require.NoError(t, w.Live.Delete(t.Context(), user))
			require.NoError(t, w.requestDeletion("first"))
			require.False(t, w.stored(1))
			require.Empty(t, w.snapshot("first").Name)
		})
	}
}

func TestADeletionWaitsForALazyRestoreWithoutItsPin(t *testing.T) {
	w := newWorld(t)
	w.addSnapshot("first", "")
	o := lazyRestore("@first")
	w.create(o)
	require.ErrorIs(t, w.requestDeletion("first"), catalogue.ErrPinned)
	require.True(t, w.stored(1))
	require.Contains(t, w.snapshot("first").Status.Message, "Volume shop/restored still reads from it")

	o.Status.Independent = true
	require.NoError(t, w.Live.Update(t.Context(), o))
	require.NoError(t, w.requestDeletion("first"))
	require.False(t, w.stored(1))
}

func TestAnUnreadableTombstonePermitsNoDeletion(t *testing.T) {
	w := newWorld(t)
	w.addSnapshot("first", "")
	w.create(&corev1.ConfigMap{Namespace: v1alpha1.KeysNamespace, Name: "deleted-1",
		Labels: map[string]string{volume.LabelTombstone: ""}})
	w.addSnapshot("second", "")
	require.Equal(t, []string{"first", "second"}, w.restorable())
	require.Contains(t, w.events["PruneFailed"], "deleted-1")
}

func TestThePinOfALostFirstReplicaIsDropped(t *testing.T) {
	w := newWorld(t)
	w.addSnapshot("first", "")
	o := lazyRestore("@latest")
	o.Status.Independent, o.Status.Cold.Unpin = true, []string{o.ID()}
	w.create(o)
	require.NoError(t, w.catalog.PinForever(t.Context(), 1, o.ID(), o.Name))
	require.NoError(t, w.coldData().ReconcileUnpin(t.Context(), client.ObjectKeyFromObject(o)))
	require.NoError(t, w.requestDeletion("first"))
	require.False(t, w.stored(1))
}

func TestDeletingAnObjectDeletesNoData(t *testing.T) {
	w := newWorld(t)
	w.addSnapshot("first", "")
	require.NoError(t, w.Live.Delete(t.Context(), w.snapshot("first")))
	require.NoError(t, w.mirror(t.Context(), shop))
	require.Equal(t, []string{"first"}, w.restorable())
	require.Equal(t, v1alpha1.SnapshotStored, w.snapshot("first").Status.Phase)
}

func TestAnInterruptedSnapshotOfAnUnmountedClaimLeavesNoPin(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.addSnapshot("first", "")
	o := pendingRestore("")
	o.Status.Source = v1alpha1.SourceStatus{Kind: v1alpha1.SourceVolumeSnapshot, ID: "id", Number: 1}
	w.create(o)
	w.State().Bound = map[string]*v1alpha1.VolumeObject{"shop/clone": o}
	w.create(&v1alpha1.Snapshot{Namespace: "shop", Name: "second", Spec: v1alpha1.SnapshotSpec{Claim: "clone"}})
	// The controller stops after it has pinned the snapshot, and the claim is deleted before it starts again.
	require.NoError(t, w.catalog.PinForever(ctx, 1, catalogue.GroupPin+"second", "second"))
	stopped, stop := context.WithCancel(ctx)
	stop()
	_, err := w.storeUnmounted(stopped, w.snapshot("second"))
	require.ErrorIs(t, err, context.Canceled)
	w.State().Bound = nil
	require.NoError(t, w.Live.Delete(ctx, o))

	require.NoError(t, w.requestDeletion("second"))
	require.Equal(t, v1alpha1.SnapshotStored, w.snapshot("second").Status.Phase)
	require.ErrorIs(t, w.requestDeletion("second"), catalogue.ErrPinned, "the first group still has the data")
	require.NoError(t, w.requestDeletion("first"))
	require.False(t, w.stored(1))
}

func TestADeletionContinuesThatOfAGroupWithTheSameData(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.addSnapshot("first", "")
	in := w.inventory(shop)
	inv, err := in.Read(ctx)
	require.NoError(t, err)
	source := *inv.Group("first")
	source.Name = "source"
	require.NoError(t, in.Add(ctx, source))
	require.NoError(t, in.Retire(ctx, "source"))
	// A repair of the catalog restores the pins of all listed groups, including those that are being deleted.
	require.NoError(t, w.catalog.PinForever(ctx, 1, catalogue.GroupPin+"source", "source"))

	require.NoError(t, w.requestDeletion("first"))
	require.False(t, w.stored(1))
	require.Empty(t, w.snapshot("first").Name)
}

func TestAPurgeFinishesTheDeletionsThatColdDataHasDelayed(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.addSnapshot("first", "")
	require.NoError(t, w.catalog.MovePin(ctx, catalogue.Move{Replica: "replica", To: 1}))
	require.NoError(t, w.inventory(shop).Retire(ctx, "first"))
	require.True(t, w.stored(1))

	o := lazyRestore("")
	o.Status.ID = "id"
	tombstone := volume.Tombstone{Volume: o, Purge: true}.ConfigMap("")
	w.create(tombstone)
	require.NoError(t, w.coldData().ReconcilePurge(ctx, client.ObjectKeyFromObject(tombstone)))
	require.False(t, w.stored(1))
}

func TestAPinIsNotForgottenWhileTheKeyServiceIsDown(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.Access.Keys = volumekey.NewInProcess("transit/remora", func(context.Context, string, string) (string, error) {
		return "", volumekey.ErrService
	})
	w.create(&corev1.Secret{Data: map[string][]byte{"wrapped": []byte("vault:v1:key")},
		Namespace: v1alpha1.KeysNamespace, Name: volume.KeySecret("source"), Labels: map[string]string{volume.LabelKeyNamespace: "shop"}})
	require.NoError(t, w.inventory(shop).Register(ctx, inventory.Volume{Name: "source", ID: "source", KeyID: "key"}, ""))
	require.ErrorIs(t, w.inventory(shop).ReleaseSource(ctx, "restored"), volumekey.ErrService)
}

func TestASnapshotIsNotStoredWithoutTheRecoveryKeyOfItsClass(t *testing.T) {
	w := newWorld(t)
	o := &v1alpha1.Snapshot{Namespace: "shop", Name: "first"}
	w.create(o)
	o.Status.Class = "deleted"
	require.NoError(t, w.save(t.Context(), o, v1alpha1.SnapshotUploading))
	require.NoError(t, w.advance(t.Context(), o))
	require.Equal(t, v1alpha1.SnapshotFailed, w.snapshot("first").Status.Phase)
}

func TestAResumedSnapshotKeepsItsRecoveryKey(t *testing.T) {
	w := newWorld(t)
	class := w.State().Classes[shop.class]
	class.Bucket.RecoveryKey = "public"
	w.State().Classes[shop.class] = class
	o := volume.NewObject("shop", "data-db-0", shop.class, 1<<30, 1)
	o.Status.ID, o.Status.Phase, o.Status.OwnerPod, o.Status.OwnerUID = "id", v1alpha1.VolumeReady, "db-0", "next"
	w.State().Volumes = []*v1alpha1.VolumeObject{o}
	w.State().Pods = []*corev1.Pod{{Namespace: "shop", Name: "db-0", UID: "next",
		Annotations: map[string]string{"remora.dev/volumes": "data"}}} // its class has no bucket
	resumed := w.podsOf("shop").ownerOf(inventory.Member{Volume: o.Name, ID: "id"}, shop.class)
	require.Equal(t, "data", resumed.Volumes[0].InPod)
	require.Equal(t, "public", resumed.Volumes[0].RecoveryKey)
}
