package rules

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/volumetest"
	"github.com/remora-storage/remora/webhook/spec"
)

func TestAKeyIsDroppedOnlyIfNoSnapshotCanNeedIt(t *testing.T) {
	nothing := func(*world) {}
	for name, c := range map[string]struct {
		inUse, deleted func(*world) // what happens while the pod runs, and before the purge
		dropped        bool
	}{
		"no bucket": {inUse: nothing, deleted: nothing, dropped: true},
		"bucket":    {inUse: func(w *world) { w.setClass(coldURL, "", "") }, deleted: nothing},
		"class deleted": {
			inUse:   func(w *world) { w.Volumes[0].Spec.Class = "old" },
			deleted: nothing},
		"bucket removed from the class": {
			inUse:   func(w *world) { w.setClass(coldURL, "", "") },
			deleted: func(w *world) { w.Classes = nil }},
		"workload moved to a class with a bucket": {
			inUse: func(w *world) {
				uses := spec.FormatBucketUses([]spec.Volume{{Name: "data", Bucket: spec.BucketUse{Class: "backed"}}})
				w.Pods[0].Spec.InitContainers[0].Env = []corev1.EnvVar{{Name: spec.BucketVariable, Value: uses}}
			},
			deleted: nothing},
		"source of a clone": {
			inUse: nothing,
			deleted: func(w *world) {
				clone := volumetest.Ready("clone", "n1", "n2", "n3")
				clone.Status.Source.ID = "uid-db-0"
				w.Volumes = append(w.Volumes, clone)
			}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			o := w.Volumes[0]
			o.Status.KeyID, w.KeptKeys = "key", map[string]bool{o.ID(): true}
			c.inUse(w)
			w.run(time.Minute)
			w.Pods, o.DeletionTimestamp = nil, new(metav1.NewTime(w.Now))
			w.run(time.Hour)
			require.Len(t, w.Tombstones, 1)
			c.deleted(w)
			reasons := w.run(25 * time.Hour)
			require.Empty(t, w.Tombstones)
			require.Equal(t, c.dropped, slices.ContainsFunc(w.taken, func(a Action) bool { return a.Verb == DropKey }))
			require.Equal(t, !c.dropped, slices.Contains(reasons, "KeyKept"))
		})
	}
}

func TestAnUndeletedVolumeRemembersItsBucket(t *testing.T) {
	w := newWorld(t, 3)
	w.setClass(coldURL, "", "")
	w.run(time.Second)
	revived := volume.Revived(w.Volumes[0])
	w.Pods, w.Volumes, w.Classes = nil, []*v1alpha1.VolumeObject{}, nil
	w.Tombstones = append(w.Tombstones, volume.Tombstone{Volume: revived, Purge: true}.ConfigMap(""))
	w.run(time.Second)
	require.Equal(t, Delete, w.taken[0].Verb)
}
