package migration

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/volume/volumetest"
)

func (w *world) editClaim(edit func(*corev1.PersistentVolumeClaim)) {
	if c := w.claim(claimName); c != nil {
		edit(c)
		w.update(c)
	}
}

// newOwner creates the StatefulSet "db", which adopts the claim if that exists.
func (w *world) newOwner() *appsv1.StatefulSet {
	set := &appsv1.StatefulSet{Namespace: namespace, Name: "db"}
	w.create(set)
	w.editClaim(func(c *corev1.PersistentVolumeClaim) { c.OwnerReferences = ownedBy(set) })
	return set
}

func ownedBy(set *appsv1.StatefulSet) []metav1.OwnerReference {
	return []metav1.OwnerReference{*metav1.NewControllerRef(set, appsv1.SchemeGroupVersion.WithKind("StatefulSet"))}
}

// The garbage collector would delete a claim that names a former owner, and with it the data.
func TestOwnerIsRecreatedAfterEveryWrite(t *testing.T) {
	for writes, ended := 1, false; !ended && !t.Failed(); writes++ {
		inWorld(t, fmt.Sprint(writes), func(w *world) {
			former := w.newOwner()
			if ended = w.run(toRemora(), writes) == nil; ended {
				return
			}
			require.NoError(w, w.api.Delete(w.Context(), former))
			set, existed := w.newOwner(), w.claim(claimName) != nil
			w.editClaim(func(c *corev1.PersistentVolumeClaim) { c.Annotations["note"] = "later" })
			require.NoError(w, w.run(toRemora(), 0))
			w.requireUsable("remora")
			if c := w.claim(claimName); existed {
				require.Equal(w, ownedBy(set), c.OwnerReferences)
				require.Equal(w, "later", c.Annotations["note"])
			} else {
				require.Empty(w, c.OwnerReferences)
			}
		})
	}
}

func TestDataVolumeKeepsItsClaim(t *testing.T) {
	const want = "kubectl -n shop delete datavolume disk --cascade=orphan"
	adopt := func(c *corev1.PersistentVolumeClaim) {
		c.OwnerReferences = []metav1.OwnerReference{{APIVersion: "cdi.kubevirt.io/v1beta1", Kind: "DataVolume", Name: "disk"}}
	}
	for name, c := range map[string]struct {
		before func(*world)
		do     action
	}{
		"migration": {func(*world) {}, toRemora()},
		"continued": {func(w *world) { require.ErrorIs(w, w.run(toRemora(), 3), errKilled) }, toRemora()},
		"rollback":  {func(w *world) { require.NoError(w, w.run(toRemora(), 0)) }, rollback(sourceName)},
	} {
		inWorld(t, name, func(w *world) {
			c.before(w)
			w.editClaim(adopt)
			uid, writes := w.claim(claimName).UID, w.writes
			require.ErrorContains(w, w.run(c.do, 0), want)
			require.Equal(w, uid, w.claim(claimName).UID)
			require.Equal(w, name == "continued", w.writes > writes)
		})
	}
}

// withVolume makes the source a volume of Remora, with the given request to revert it.
func (w *world) withVolume(request string, edit func(*v1alpha1.VolumeObject)) {
	o, pv := volumetest.Ready("db-0", "n1"), w.pv(sourceName)
	edit(o)
	require.NoError(w, w.api.Create(w.Context(), o))
	pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: pvc.Driver, VolumeHandle: pvc.HandleOf(o).String()}
	w.update(pv)
	w.editClaim(func(c *corev1.PersistentVolumeClaim) { c.Annotations[v1alpha1.AnnotationRevert] = request })
}

func TestRevertIsNeitherCanceledNorRepeated(t *testing.T) {
	inWorld(t, "requested", func(w *world) {
		w.withVolume("monday/1", func(*v1alpha1.VolumeObject) {})
		require.ErrorContains(w, w.run(toRemora(), 0), "has an unfinished revert")
		require.Zero(w, w.writes)
	})
	inWorld(t, "together with another claim", func(w *world) {
		w.withVolume("", func(o *v1alpha1.VolumeObject) {
			o.Status.Revert = v1alpha1.RevertStatus{ID: "1", Phase: v1alpha1.RevertSaving, Volumes: []v1alpha1.RevertVolume{{}}}
		})
		require.ErrorContains(w, w.run(toRemora(), 0), "has an unfinished revert")
		require.Zero(w, w.writes)
	})
	inWorld(t, "requested during the copy", func(w *world) {
		require.ErrorIs(w, w.run(toRemora(), 3), errKilled)
		w.withVolume("monday/1", func(*v1alpha1.VolumeObject) {})
		require.ErrorContains(w, w.run(toRemora(), 0), "has an unfinished revert")
		require.NoError(w, w.run((*Migration).Cancel, 0))
		w.requireUsable("old")
	})
	inWorld(t, "finished", func(w *world) {
		w.withVolume("monday/1", func(o *v1alpha1.VolumeObject) { volume.SetReverts(o, 1) })
		require.NoError(w, w.run(toRemora(), 0))
		require.NotContains(w, w.claim(claimName).Annotations, v1alpha1.AnnotationRevert, "the new Volume would accept request 1")
	})
}

func TestAdviceToStopKeepsTheClaims(t *testing.T) {
	for _, policy := range []appsv1.PersistentVolumeClaimRetentionPolicyType{"Retain", "Delete"} {
		inWorld(t, string(policy), func(w *world) {
			set, pod := w.newOwner(), w.startPod("n1")
			set.Spec.PersistentVolumeClaimRetentionPolicy = &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{WhenScaled: policy}
			pod.OwnerReferences = ownedBy(set)
			w.update(set)
			w.update(pod)
			want := `fix: kubectl -n shop scale statefulset db --replicas=0`
			if policy == "Delete" {
				want = `"whenScaled":"Retain".* && kubectl -n shop scale statefulset db --replicas=0`
			}
			require.Regexp(w, want, w.run(toRemora(), 0))
		})
	}
}

func TestPodsMayReadAnySELinuxLevel(t *testing.T) {
	for name, c := range map[string]struct {
		admit func(*corev1.Pod) error
		want  string
	}{
		"by default": {func(*corev1.Pod) error { return nil }, "s0:c0.c1023"},
		"the namespace has a level": {func(pod *corev1.Pod) error {
			if levelOf(pod) == "" {
				pod.Spec.SecurityContext = &corev1.PodSecurityContext{SELinuxOptions: &corev1.SELinuxOptions{Level: "s0:c1,c2"}}
			}
			return nil
		}, "s0:c1,c2"},
		"a policy forbids levels": {func(pod *corev1.Pod) error {
			if levelOf(pod) != "" {
				return errors.New("denied")
			}
			return nil
		}, ""},
	} {
		inWorld(t, name, func(w *world) {
			levels := map[string]string{}
			w.admit, w.afterWrite = c.admit, func() {
				_, _, pods := w.list()
				for _, pod := range pods.Items {
					levels[pod.Name] = levelOf(&pod)
				}
			}
			require.NoError(w, w.runInterrupted(toRemora()))
			require.Len(w, levels, 2)
			for _, level := range levels {
				require.Equal(w, c.want, level)
			}
		})
	}
}
