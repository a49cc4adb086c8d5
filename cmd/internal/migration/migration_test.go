package migration

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/cmd/internal/transfer"
	"github.com/remora-storage/remora/volume/pvc"
)

func inWorld(t *testing.T, name string, test func(*world)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(newWorld(t)) }) })
}

func toRemora() action { return migrate(Request{Class: "remora"}) }

// requireUsable checks that the claim is bound to a PV of a class with its own reclaim policy, and that
// nothing else is left but released PVs. It returns that PV.
func (w *world) requireUsable(class string) *corev1.PersistentVolume {
	w.Helper()
	w.settle()
	pv := w.pv(w.mount(claimName))
	require.NotNil(w, pv, w.out.String())
	require.Equal(w, class, pv.Spec.StorageClassName)
	require.Equal(w, corev1.PersistentVolumeReclaimDelete, pv.Spec.PersistentVolumeReclaimPolicy)
	require.NotContains(w, pv.Labels, key)
	pvs, claims, pods := w.list()
	require.Len(w, claims.Items, 1)
	require.Equal(w, newClaim().Labels, claims.Items[0].Labels)
	for _, pod := range pods.Items {
		require.NotContains(w, pod.Labels, key)
	}
	for _, other := range pvs.Items {
		require.True(w, other.Name == pv.Name || other.Status.Phase == corev1.VolumeReleased, "%s is %s", other.Name, other.Status.Phase)
	}
	return pv
}

func (w *world) startPod(node string) *corev1.Pod {
	pod := &corev1.Pod{Namespace: namespace, Name: "db-0", Spec: corev1.PodSpec{NodeName: node,
		Volumes: []corev1.Volume{{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claimName}}}}}
	w.create(pod)
	return pod
}

func TestInterruptedAfterEveryWrite(t *testing.T) {
	for i := range 4 {
		eager, recreates := i&1 != 0, i&2 != 0
		inWorld(t, fmt.Sprintf("eager=%t,recreates=%t", eager, recreates), func(w *world) {
			w.eager, w.recreates = eager, recreates
			require.NoError(w, w.runInterrupted(toRemora()), w.out.String())
			require.Greater(w, w.writes, 15)
			target := w.requireUsable("remora")
			if !recreates {
				require.Equal(w, "remora", pvc.Class(w.claim(claimName)))
				require.Equal(w, newClaim().Annotations, w.claim(claimName).Annotations)
			}

			written := ""
			w.afterWrite = func() {
				if w.claim(claimName) == nil {
					written, w.want = w.want, w.data[sourceName]
					w.afterWrite = nil
				}
			}
			require.NoError(w, w.runInterrupted(rollback(sourceName)), w.out.String())
			require.Equal(w, sourceName, w.requireUsable("old").Name)
			require.Equal(w, written, w.data[target.Name], "the rollback retains later writes")
		})
	}
}

func TestCancelAfterEveryWrite(t *testing.T) {
	for writes, ended := 1, false; !ended && !t.Failed(); writes++ {
		inWorld(t, fmt.Sprint(writes), func(w *world) {
			w.eager = writes%2 == 0
			uid := w.claim(claimName).UID
			if ended = w.run(toRemora(), writes) == nil; ended {
				return
			}
			c := w.claim(claimName)
			err := w.runInterrupted((*Migration).Cancel)
			if c != nil && c.UID == uid {
				require.NoError(w, err)
				require.Equal(w, sourceName, w.requireUsable("old").Name)
				require.Equal(w, uid, w.claim(claimName).UID)
			} else if err != nil {
				require.ErrorContains(w, err, "too late to cancel")
			}
			require.NoError(w, w.run(toRemora(), 0))
			w.requireUsable("remora")
		})
	}
}

// A pod is either found and left alone, or keeps waiting, or starts on the complete copy.
func TestPodAppearsAfterEveryWrite(t *testing.T) {
	for writes, ended := 1, false; !ended && !t.Failed(); writes++ {
		inWorld(t, fmt.Sprint(writes), func(w *world) {
			if ended = w.run(toRemora(), writes) == nil; ended {
				return
			}
			old := w.claim(claimName)
			pod := w.startPod("n1")
			switch err := w.run(toRemora(), 0); {
			case writes <= 2: // the pod may have mounted the source before the fence
				require.ErrorContains(w, err, "canceled: claim data-db-0 is in use by pod db-0")
				w.requireUsable("old")
			case old != nil && old.Spec.VolumeName == sourceName:
				require.ErrorIs(w, err, ErrInUse)
				require.Empty(w, w.mount(claimName))
			}
			require.NoError(w, w.api.Delete(w.Context(), pod))
			require.NoError(w, w.run(toRemora(), 0))
			w.requireUsable("remora")
		})
	}
}

func TestFailedPods(t *testing.T) {
	for status, fix := range map[int32]string{transfer.ExitTooSmall: "--size above 1Gi", transfer.ExitNotEmpty: "an empty PersistentVolume",
		transfer.ExitDiffers: "nothing else writes"} {
		inWorld(t, fix, func(w *world) {
			w.exitStatus = status
			err := w.run(toRemora(), 0)
			require.ErrorContains(w, err, "canceled: it went wrong; fix: ")
			require.ErrorContains(w, err, fix)
			w.requireUsable("old")
			require.Len(w, w.data, 1, "the partial copy is deleted")
		})
	}
	inWorld(t, "killed", func(w *world) {
		w.exitStatus = 137
		require.ErrorContains(w, w.run(toRemora(), 0), "To continue: kubectl remora migrate -n shop data-db-0 --to remora")
		require.ErrorContains(w, w.run(migrate(Request{Class: "static"}), 0), "already being migrated to class remora")
		require.ErrorContains(w, w.run(rollback(sourceName), 0), "unfinished migration")
		findings, err := Unfinished(w.Context(), w.api)
		require.NoError(w, err)
		require.Len(w, findings, 1)
		require.Contains(w, findings[0].Fix, "migrate -n shop data-db-0 --to remora")

		w.exitStatus = 0
		require.NoError(w, w.run(toRemora(), 0))
		w.requireUsable("remora")
		findings, err = Unfinished(w.Context(), w.api)
		require.NoError(w, err)
		require.Empty(w, findings)
	})
}

func TestCancelRetainsAVolumeThatExistedBefore(t *testing.T) {
	inWorld(t, "static", func(w *world) {
		w.create(&corev1.PersistentVolume{Name: "static", Spec: corev1.PersistentVolumeSpec{
			StorageClassName: "static", Capacity: pvc.Storage(1 << 30), PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete}})
		w.exitStatus, w.afterWrite = transfer.ExitNotEmpty, func() {
			s := state{Migration: &Migration{Claim: claimName}, ID: w.pv(sourceName).Labels[key]}
			pv := w.pv("static")
			pv.Spec.ClaimRef, pv.Status.Phase = &corev1.ObjectReference{Namespace: namespace, Name: s.name("target")}, corev1.VolumeAvailable
			w.update(pv)
			w.afterWrite = nil
		}
		require.ErrorContains(w, w.run(migrate(Request{Class: "static"}), 0), "canceled")
		w.requireUsable("old")
		require.NotNil(w, w.pv("static"), "the volume was deleted")
		require.Equal(w, corev1.VolumeReleased, w.pv("static").Status.Phase)
	})
}

func TestRefusals(t *testing.T) {
	change := func(edit func(*corev1.PersistentVolumeClaim)) func(*world) {
		return func(w *world) {
			c := w.claim(claimName)
			edit(c)
			w.update(c)
		}
	}
	mode := func(m corev1.PersistentVolumeAccessMode) func(*world) {
		return change(func(c *corev1.PersistentVolumeClaim) { c.Spec.AccessModes[0] = m })
	}
	for want, c := range map[string]struct {
		prepare func(*world)
		do      action
	}{
		"in use by pod db-0":                   {func(w *world) { w.startPod("") }, toRemora()},
		"--size 1Mi is too small":              {nil, migrate(Request{Class: "remora", Size: size("1Mi")})},
		"no such StorageClass":                 {nil, migrate(Request{Class: "fast"})},
		"no such node":                         {nil, migrate(Request{Class: "remora", Node: "n9"})},
		"no available PersistentVolume":        {nil, migrate(Request{Class: "static"})},
		"no retained source":                   {nil, rollback("other")},
		"--to remora-shared":                   {mode(corev1.ReadWriteMany), toRemora()},
		"ReadOnlyMany":                         {mode(corev1.ReadOnlyMany), toRemora()},
		"finalizer example.com/x":              {change(func(c *corev1.PersistentVolumeClaim) { c.Finalizers = []string{"example.com/x"} }), toRemora()},
		"is not bound":                         {change(func(c *corev1.PersistentVolumeClaim) { c.Status.Phase = corev1.ClaimPending }), toRemora()},
		"has lost its PersistentVolume":        {change(func(c *corev1.PersistentVolumeClaim) { c.Status.Phase = corev1.ClaimLost }), toRemora()},
		"you may not update persistentvolumes": {func(w *world) { w.denied = "persistentvolumes" }, toRemora()},
		"enforce=baseline":                     {func(w *world) { w.rejection = errors.New("violates PodSecurity") }, toRemora()},
		"exceeded quota; fix":                  {func(w *world) { w.rejection = errors.New("exceeded quota") }, toRemora()},
		"remora.dev/injection=enabled": {func(w *world) {
			require.NoError(w, w.api.Update(w.Context(), &corev1.Namespace{Name: namespace}))
		}, toRemora()},
	} {
		inWorld(t, want, func(w *world) {
			if c.prepare != nil {
				c.prepare(w)
			}
			require.ErrorContains(w, w.run(c.do, 0), want)
			require.Zero(w, w.writes)
		})
	}
}

func TestRollbackRefusesAReusedSource(t *testing.T) {
	inWorld(t, "reused", func(w *world) {
		require.NoError(w, w.run(toRemora(), 0))
		require.ErrorContains(w, w.run(rollback("other"), 0), "allowed: "+sourceName)
		source := w.pv(sourceName)
		source.Spec.ClaimRef = nil
		w.update(source)
		require.ErrorContains(w, w.run(rollback(sourceName), 0), "no retained source")
	})
}
