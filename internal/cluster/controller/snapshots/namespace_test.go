package snapshots

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/group"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/webhook"
)

func TestAPendingPodDoesNotFailItsNamespace(t *testing.T) {
	w := newWorld(t)
	w.addClaims("db", corev1.PodRunning, "data")
	w.addClaims("gpu", corev1.PodPending, "model")
	all := v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{}}
	p := w.podsOf("shop")
	chosen, _, err := p.choose(t.Context(), all)
	require.NoError(t, err)
	require.Equal(t, map[string]int{"db": 1, "gpu": 1}, volumeCounts(chosen))
	require.True(t, chosen[1].Volumes[0].Idle)
	require.Equal(t, replicaAddress{"n2", "pvc-model"}, p.replicas["model"])

	w.create(&corev1.Pod{Namespace: "shop", Name: "gpu", UID: "gpu"})
	require.ErrorContains(t, p.checkIdle(t.Context(), 2), "a pod has started")

	both := metav1.LabelSelectorRequirement{Key: "app", Operator: metav1.LabelSelectorOpExists}
	_, _, err = w.podsOf("shop").choose(t.Context(), v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{
		MatchExpressions: []metav1.LabelSelectorRequirement{both}}})
	require.ErrorContains(t, err, "pod gpu is not running", "a selector of an application still needs all its pods")

	// The pod is scheduled, but its image is missing.
	gpu := w.State().Pods[1]
	gpu.UID = "gpu"
	_, _, err = w.podsOf("shop").choose(t.Context(), all)
	require.ErrorAs(t, err, new(transientError), "the group must not omit the claim")
	gpu.Status.InitContainerStatuses = []corev1.ContainerStatus{{Name: webhook.ContainerName, Started: new(true),
		State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}
	chosen, _, err = w.podsOf("shop").choose(t.Context(), all)
	require.NoError(t, err)
	require.False(t, chosen[1].Volumes[0].Idle, "an init container may write")
}

func TestAGroupIncludesTheClaimOfAGuest(t *testing.T) {
	w := newWorld(t)
	w.addClaims("owner", corev1.PodRunning, "uploads", "private")
	w.addClaims("web", corev1.PodRunning, "data")
	owner, web := w.State().Pods[0], w.State().Pods[1]
	web.Spec.Volumes = append(web.Spec.Volumes, owner.Spec.Volumes[0])
	web.Spec.Containers[0].VolumeMounts = append(web.Spec.Containers[0].VolumeMounts, corev1.VolumeMount{Name: "uploads"})
	s := v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{MatchLabels: web.Labels}}
	chosen, _, err := w.podsOf("shop").choose(t.Context(), s)
	require.NoError(t, err)
	require.Equal(t, map[string]int{"web": 1, "owner": 1}, volumeCounts(chosen))

	s.Hooks.Before = []v1alpha1.Hook{{Command: []string{"sync"}}}
	_, _, err = w.podsOf("shop").choose(t.Context(), s)
	require.ErrorContains(t, err, "is served by pod owner")
}

func TestAScheduleSnapshotsWhatItsGroupLacks(t *testing.T) {
	w := newWorld(t)
	w.addClaims("db", corev1.PodRunning, "data", "wal")
	w.addClaims("web", corev1.PodRunning, "www")
	w.addClaims("job", "", "reports")
	hook := v1alpha1.Hook{Command: []string{"sync"}, Container: "db"}
	const name = "all-20270131-150000"
	o := &v1alpha1.Snapshot{Namespace: "shop", Name: name, Labels: map[string]string{v1alpha1.LabelSchedule: "all"},
		Spec: v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{}, Hooks: v1alpha1.Hooks{Before: []v1alpha1.Hook{hook}}}}
	w.create(o)

	o.Status.Volumes = []v1alpha1.SnapshotVolume{{ID: "id-data"}, {ID: "id-wal"}, {ID: "id-www"}}
	w.snapshotRest(t.Context(), o)
	require.Len(t, w.allSnapshots(), 2)
	require.Equal(t, v1alpha1.SnapshotSpec{Claims: []string{"reports"}}, w.snapshot(name+"-reports").Spec)
	require.Equal(t, "rest.all", seriesOf(w.snapshot(name+"-reports")))

	require.NoError(t, w.fail(t.Context(), o, errors.New("pod web is not running")))
	require.Equal(t, v1alpha1.SnapshotFailed, w.snapshot(name).Status.Phase)
	require.Len(t, w.allSnapshots(), 4)
	require.Equal(t, v1alpha1.SnapshotSpec{Claims: []string{"data", "wal"}, Hooks: o.Spec.Hooks}, w.snapshot(name+"-data").Spec)
	require.Equal(t, v1alpha1.SnapshotSpec{Claims: []string{"www"}}, w.snapshot(name+"-www").Spec)
}

func TestTheRestExpiresWithTheGroupsOfItsSchedule(t *testing.T) {
	w := newWorld(t)
	w.create(&v1alpha1.SnapshotSchedule{Namespace: "shop", Name: "all", Spec: v1alpha1.SnapshotScheduleSpec{
		SnapshotSpec: v1alpha1.SnapshotSpec{Selector: &metav1.LabelSelector{}}, Schedule: "@daily", Keep: v1alpha1.Keep{Last: new(v1alpha1.Count(2))}}})
	w.addSnapshot("group-1", "all")
	for _, name := range []string{"alone-2", "alone-3", "alone-4"} {
		w.addSnapshot(name, "rest.all")
	}
	require.Equal(t, []string{"group-1", "alone-3", "alone-4"}, w.restorable())
	w.addSnapshot("group-5", "all")
	w.addSnapshot("group-6", "all")
	require.Equal(t, []string{"group-5", "group-6"}, w.restorable())
}

func TestAHookDelaysOnlyItsOwnVolumes(t *testing.T) {
	w := newWorld(t)
	with := func(id pack.Volume) []group.Pod {
		return []group.Pod{{Volumes: []group.Volume{{ID: id}}}}
	}
	_, err := w.awaitTurn(t.Context(), &v1alpha1.Snapshot{})
	require.NoError(t, err)
	unlock, err := w.lockVolumes("hooked", with("x"))
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err = w.awaitTurn(ctx, &v1alpha1.Snapshot{Labels: map[string]string{v1alpha1.LabelSchedule: "class.backed"}})
	require.NoError(t, err)
	_, err = w.lockVolumes("both", append(with("y"), with("x")...))
	require.ErrorContains(t, err, "waiting for snapshot hooked")
	_, err = w.lockVolumes("other", with("y"))
	require.NoError(t, err)
	unlock()
	_, err = w.lockVolumes("next", with("x"))
	require.NoError(t, err)
}
