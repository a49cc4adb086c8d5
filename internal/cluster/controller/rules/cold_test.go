package rules

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

const coldURL = "https://s3.example/volumes"

func (w *world) setClass(url, evictAbove, evictAfter string) {
	class := v1alpha1.VolumeClassSpec{EvictAbove: evictAbove, EvictAfter: evictAfter}
	class.Bucket.URL = url
	w.Classes = map[string]v1alpha1.VolumeClassSpec{w.Volumes[0].Spec.Class: class}
}

// serve makes the replicas on some nodes report a format version, and whether they have recalled
// their data.
func (w *world) serve(format int, recalled bool, nodes ...string) {
	for _, node := range nodes {
		r := replica(status.InSync)
		r.Format, r.Recalled = format, recalled
		w.reports[node] = r
	}
}

func newColdWorld(t *testing.T) *world {
	w := newWorld(t, 4)
	w.serve(v1alpha1.FormatCold, false, "n1", "n2", "n3", "n4")
	w.setClass(coldURL, "16Mi", "")
	require.Equal(t, []string{ReasonEvictionEnabled}, w.run(time.Second))
	return w
}

func TestEvictionWaitsForAllMembers(t *testing.T) {
	w := newWorld(t, 3)
	st := &w.Volumes[0].Status
	w.serve(v1alpha1.FormatCold, true, "n1", "n2")
	w.serve(1, false, "n3")
	w.setClass("", "1Gi", "2h")
	require.Equal(t, []string{ReasonEvictionBlocked}, w.run(time.Minute))
	require.Zero(t, st.Cold)

	generation := st.Generation
	w.setClass(coldURL, "1Gi", "2h")
	require.Equal(t, []string{ReasonEvictionBlocked}, w.run(time.Minute))
	require.Equal(t, coldURL, st.Cold.Bucket)
	require.Greater(t, st.Generation, generation, "the nodes must notice if etcd loses the binding")
	require.Zero(t, st.EvictAbove+st.EvictAfterSeconds)

	w.serve(v1alpha1.FormatCold, true, "n3")
	require.Equal(t, []string{ReasonEvictionEnabled}, w.run(time.Minute))
	require.Equal(t, []int64{1 << 30, 7200}, []int64{st.EvictAbove, st.EvictAfterSeconds})
	w.run(time.Hour)
	require.Empty(t, w.taken)
}

func TestBindingOutlivesTheClass(t *testing.T) {
	w := newColdWorld(t)
	want := w.Volumes[0].DeepCopy()
	w.serve(v1alpha1.FormatCold, true, "n1", "n2", "n3")
	w.setClass(coldURL+"/other", "", "")
	require.Equal(t, []string{ReasonBucketChanged}, w.run(time.Hour))
	w.Classes = nil
	w.run(time.Hour)
	require.Equal(t, want, w.Volumes[0])
}

func TestBindingEndsAfterTheRecall(t *testing.T) {
	w := newColdWorld(t)
	st := &w.Volumes[0].Status
	w.setClass(coldURL, "", "")
	w.serve(v1alpha1.FormatCold, true, "n1", "n2")
	require.Equal(t, []string{ReasonEvictionDisabled}, w.run(time.Hour))
	require.Zero(t, st.EvictAbove)
	require.True(t, st.Cold.Bound(), "one replica still has cold data")
	w.serve(v1alpha1.FormatCold, true, "n3")
	require.Equal(t, []string{ReasonRecalled}, w.run(time.Minute))
	require.Zero(t, st.Cold)
}

func TestEvictionEndsOnlyIfTheDisksHaveTheSpace(t *testing.T) {
	w := newColdWorld(t)
	o := w.Volumes[0]
	more := o.Spec.Size - onDisk(o, o.Spec.Size)
	w.listed = map[string][]health.Disk{"n2": {{Path: "/", Free: 1 << 40, Capacity: more - 1}}}
	for _, evictAbove := range []string{"", "1Ti"} {
		w.setClass(coldURL, evictAbove, "")
		w.run(time.Hour)
		require.EqualValues(t, 16<<20, o.Status.EvictAbove)
	}
	require.True(t, slices.ContainsFunc(slices.Collect(maps.Keys(w.reported)),
		func(e Event) bool { return e.Reason == ReasonEvictionKept }))

	w.listed["n2"][0].Capacity = 2*more - 1
	w.setClass(coldURL, "", "")
	sibling := o.DeepCopy()
	require.Equal(t, []string{ReasonEvictionDisabled}, w.run(time.Second))
	require.Zero(t, o.Status.EvictAbove)
	node, _ := w.decider.newPass(&w.State).reserveLocalContent(sibling, 0)
	require.Equal(t, "n2", node, "the report does not include the first volume yet")
}

func TestPinsAreDroppedOnlyForGarbageThatIsDue(t *testing.T) {
	w := newColdWorld(t)
	st := &w.Volumes[0].Status
	st.Garbage = []v1alpha1.Garbage{{Replica: "kept", Node: "n4", Since: metav1.NewTime(w.Now)},
		{Replica: "node deleted", Node: "n5", Since: metav1.NewTime(w.Now)}}
	w.run(59 * time.Minute)
	require.Empty(t, st.Cold.Unpin)
	w.run(2 * time.Minute)
	require.Equal(t, []string{"kept", "node deleted"}, st.Cold.Unpin)
}

func TestPlacementCountsWhatStaysOnDisk(t *testing.T) {
	w := newColdWorld(t)
	o := w.Volumes[0]
	o.Spec.Size, o.Status.Used = 16<<40, "50%" // nodes have 1 TiB free
	p := &pass{State: &w.State}
	p.placer = &placer{pass: p, candidates: map[string]candidates{}}
	require.Equal(t, []string{"n4"}, p.placer.choose(o, asReplica, o.Status.Nodes, 1))
	o.Status.EvictAbove = 0
	require.Empty(t, p.placer.choose(o, asReplica, o.Status.Nodes, 1))
	require.Contains(t, p.placer.otherNodes(o, asReplica), "1 without enough free space")
}

func TestTombstoneWaitsForTheColdPurge(t *testing.T) {
	w := newColdWorld(t)
	w.Pods, w.Volumes[0].DeletionTimestamp = nil, new(metav1.NewTime(w.Now))
	tombstone := func() volume.Tombstone {
		require.Len(t, w.Tombstones, 1)
		record, err := volume.ParseTombstone(w.Tombstones[0])
		require.NoError(t, err)
		return record
	}
	w.run(23 * time.Hour)
	require.False(t, w.AwaitsColdPurge(tombstone()), "the volume can still be undeleted")
	w.run(100 * time.Hour)
	record := tombstone()
	require.True(t, w.AwaitsColdPurge(record))
	record.Volume.Status.Cold = v1alpha1.ColdStatus{}
	w.Tombstones[0] = record.ConfigMap("")
	w.run(time.Second)
	require.Empty(t, w.Tombstones)
}

func TestKeyOutlivesColdDataThatCannotBePurged(t *testing.T) {
	w := newColdWorld(t)
	deleted := volume.Tombstone{Volume: w.Volumes[0], Purge: true}
	w.Pods, w.Volumes, w.Classes = nil, nil, nil
	w.Tombstones = append(w.Tombstones, deleted.ConfigMap(""))
	require.Contains(t, w.run(time.Minute), ReasonBucketChanged)
	require.Empty(t, w.Tombstones)
	for _, action := range w.taken {
		require.NotEqual(t, DropKey, action.Verb)
	}
}

func TestATombstoneOfAnOlderReleaseGetsItsNamespaceLabel(t *testing.T) {
	w := newWorld(t, 3)
	deleted := w.Volumes[0].DeepCopy()
	deleted.Name, deleted.UID, deleted.Status.ID = "deleted", "deleted", ""
	old := volume.Tombstone{Volume: deleted, Until: w.Now.Add(time.Hour)}.ConfigMap("")
	delete(old.Labels, volume.LabelKeyNamespace)
	w.Tombstones = append(w.Tombstones, old)
	w.run(2 * time.Second)
	require.Equal(t, deleted.Namespace, w.Tombstones[0].Labels[volume.LabelKeyNamespace])
	require.Equal(t, old.Data, w.Tombstones[0].Data)
}
