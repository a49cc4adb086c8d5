package rules

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// worldWithNewDisk has three nodes, of which n2 has a second, empty disk.
func worldWithNewDisk(t *testing.T, firstUsed int64) (*world, *v1alpha1.VolumeObject) {
	w := newWorld(t, 3)
	o := w.Volumes[0]
	o.Spec.Size, o.Status.Used = 10<<30, "70%"
	w.listed = map[string][]health.Disk{"n2": {
		{Path: "/old", Used: firstUsed, Free: 100<<30 - firstUsed}, {ID: "b", Path: "/new", Tags: []string{"nvme"}, Used: 1, Free: 100 << 30}}}
	return w, o
}

func TestAReplicaChangesDisks(t *testing.T) {
	for name, cause := range map[string]func(*world){
		"its disk is full": func(w *world) { w.listed["n2"][0].Used, w.listed["n2"][0].Free = 90<<30, 10<<30 },
		"on request": func(w *world) {
			metav1.SetMetaDataAnnotation(&w.Volumes[0].ObjectMeta, v1alpha1.AnnotationMove, "n2 n2:/new")
		},
		"its disk lacks a tag": func(w *world) {
			w.Classes = map[string]v1alpha1.VolumeClassSpec{"replicated": {ClusterPolicy: v1alpha1.ClusterPolicy{DiskTags: []string{"nvme"}}}}
		},
	} {
		w, o := worldWithNewDisk(t, 10<<30)
		cause(w)
		require.Contains(t, w.run(6*time.Second), "CopyExchanged", name)
		require.Equal(t, v1alpha1.Move{From: "n2", To: "n2", Disk: "/new"}, o.Status.Move, name)
		require.Equal(t, []string{"n1", "n2", "n3"}, o.Status.Nodes, name)
		old, _ := volume.DiskChange(new(o.Volume()), "n2")
		require.True(t, old.Votes(), "the old replica votes until the new one is complete")

		o.Status.Members = append(o.Status.Members, v1alpha1.Member{Replica: "new", Node: "n2", Disk: "disk-1-b", Role: v1alpha1.RoleVoter})
		w.finishRebuilds()
		require.NotContains(t, w.run(time.Minute), "CopyExchanged", name)
		require.Zero(t, o.Status.Move, name)
		require.True(t, w.Settled(o), name)
	}
}

func TestAChangeOfDisksIsAborted(t *testing.T) {
	for why, fail := range map[string]func(*world){
		"was not created": func(*world) {},
		"has a full disk": func(w *world) {
			o := w.Volumes[0]
			o.Status.Members = append(o.Status.Members, v1alpha1.Member{Replica: "new", Node: "n2", Disk: "disk-1-b", Role: v1alpha1.RoleLearner})
			w.reports["new"] = health.Replica{State: status.Rebuilding, Full: true}
		},
	} {
		w, o := worldWithNewDisk(t, 90<<30)
		before := slices.Clone(o.Status.Members)
		w.run(6 * time.Second)
		fail(w)
		require.Contains(t, w.run(time.Minute), ReasonMoveAborted, why)
		require.True(t, slices.ContainsFunc(w.taken, func(a Action) bool { return a.Reason == ReasonMoveAborted && strings.Contains(a.Message, why) }), why)
		require.Equal(t, before, o.Status.Members, why)
	}
}
