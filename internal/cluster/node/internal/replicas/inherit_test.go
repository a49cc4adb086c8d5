package replicas

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
)

func TestARecreatedNamespaceNeedsAGrant(t *testing.T) {
	w := newWorld(t)
	w.namespace.UID = "second"
	w.Object.UID, w.Object.Status.ID, w.Object.Status.Phase = "new", "new", v1alpha1.VolumePending
	w.kept()
	w.has(nil)
	restore := func(from string) error {
		key, err := w.s.PodHandler(owner, nil).SourceKey(t.Context(), "data-db-0", podsocket.Source{ID: "plain", NamespaceUID: from})
		require.Nil(t, key, "a source that is not encrypted gets no key")
		return err
	}
	require.NoError(t, restore("second"))
	require.ErrorIs(t, restore("first"), podsocket.ErrRefused)
	w.namespace.Annotations = map[string]string{v1alpha1.AnnotationInheritSnapshots: "true"}
	require.NoError(t, restore("first"))
}

func TestARestoreLearnsWhichVolumeHasAName(t *testing.T) {
	w := newWorld(t)
	w.Object.UID, w.Object.Status.ID, w.Object.Status.Phase = "new", "new", v1alpha1.VolumePending
	w.kept()
	object := func(name, id string) v1alpha1.VolumeObject {
		return v1alpha1.VolumeObject{Name: name, UID: types.UID(id)}
	}
	var bound corev1.PersistentVolume
	bound.Spec.CSI = &corev1.CSIPersistentVolumeSource{VolumeHandle: "shop/renamed/second"}
	w.has(map[string]any{"annotated": object("annotated", "first"), "renamed": object("renamed", "second"), "pv": bound,
		"claim": corev1.PersistentVolumeClaim{Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "pv"}}})
	source := func(from string) (v1alpha1.Volume, error) {
		return w.s.PodHandler(owner, nil).SourceVolume(t.Context(), "data-db-0", from)
	}
	for from, id := range map[string]string{"annotated": "first", "claim": "second"} {
		v, err := source(from)
		require.NoError(t, err)
		require.Equal(t, v1alpha1.Volume{Name: from, UID: id}, v)
	}
	_, err := source("absent")
	require.ErrorIs(t, err, volume.ErrNoSuchVolume)

	w.Object.UID, w.Object.Status.ID, w.Object.Status.Phase = "ready", "ready", v1alpha1.VolumeReady
	w.kept()
	_, err = source("annotated")
	require.ErrorIs(t, err, podsocket.ErrRefused)
}

func TestKeepersUseTheBucketInTheStatus(t *testing.T) {
	w := newWorld(t)
	var class v1alpha1.VolumeClass
	class.Spec.Bucket = v1alpha1.BucketSpec{URL: "gs://next", Identity: v1alpha1.BucketIdentityGCP}
	class.Status.Bucket = v1alpha1.BucketStatus{URL: "s3://current", Identity: v1alpha1.BucketIdentityAWS,
		Former: []string{"s3://former"}, Paused: true}
	w.has(map[string]any{"backed": class})
	bound := func(url string) volume.BucketRef {
		return volume.ColdBucket(v1alpha1.ColdStatus{Class: "backed", Bucket: url})
	}
	current := podsocket.Bucket{URL: "s3://current", Identity: "aws", Paused: true}
	for ref, want := range map[volume.BucketRef]podsocket.Bucket{
		"backed": current, bound("s3://current"): current, bound("s3://former"): current, bound("gs://next"): {},
		volume.DirectBucket("backed", class.Spec.Bucket):                      {URL: "gs://next", Identity: "gcp"},
		volume.DirectBucket("backed", v1alpha1.BucketSpec{URL: "s3://other"}): {},
	} {
		got, err := w.s.keeperHandler(podsocket.Keeper{}).Bucket(t.Context(), string(ref))
		require.Equal(t, want.URL == "", err != nil, ref)
		require.Equal(t, want, got, ref)
	}
}
