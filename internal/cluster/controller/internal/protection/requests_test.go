package protection

import (
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/volume/needs"
)

func TestAStatefulSetNeedsTheSourceOfItsFutureClaims(t *testing.T) {
	for replicas, want := range map[int32][]needs.Request{
		1: nil,
		2: {{By: needs.Dependent{Kind: needs.KindStatefulSet, Namespace: "shop", Name: "db"}, From: "@nightly"}},
	} {
		set := &appsv1.StatefulSet{Namespace: "shop", Name: "db",
			Spec: appsv1.StatefulSetSpec{Replicas: &replicas}, Status: appsv1.StatefulSetStatus{Replicas: 1}}
		claim := &corev1.PersistentVolumeClaim{Namespace: "shop", Name: "data-db-0",
			Annotations: map[string]string{"remora.dev/from": "@nightly"},
			Spec:        corev1.PersistentVolumeClaimSpec{VolumeName: "pvc-1"}}
		pod := &corev1.Pod{Namespace: "shop", Name: "db-0",
			OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(set, appsv1.SchemeGroupVersion.WithKind("StatefulSet"))},
			Spec: corev1.PodSpec{Volumes: []corev1.Volume{{Name: "data",
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name}}}}}
		requests, err := readRequests(t.Context(), fake.NewClientBuilder().WithObjects(set, claim, pod).Build(), "shop")
		require.NoError(t, err)
		require.Equal(t, want, requests, "%d replicas", replicas)
	}
}
