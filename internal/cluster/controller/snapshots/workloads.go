package snapshots

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
)

// workload is a set of volumes that share a snapshot, sorted by name.
type workload []*v1alpha1.VolumeObject

// workloadsOf divides the volumes of one namespace into workloads, in the order of their names. The
// volumes of a pod are in one workload, and stay together after that pod has ended. A volume that several
// pods use links all their volumes, unless separate is set. Volumes with different buckets are never together.
func workloadsOf(s *rules.State, volumes []*v1alpha1.VolumeObject, separate bool) (all []workload) {
	volumes = slices.SortedFunc(slices.Values(volumes), func(a, b *v1alpha1.VolumeObject) int { return cmp.Compare(a.Name, b.Name) })
	// This is a union-find structure, in which the root of a set is its first volume.
	parent, firstWith := make([]int, len(volumes)), map[string]int{}
	root := func(i int) int {
		for parent[i] != i {
			i = parent[i]
		}
		return i
	}
	for i, o := range volumes {
		parent[i] = i
		for _, link := range linksOf(s, o, separate) {
			link = s.Classes[bucketClass(s, o)].Bucket.URL + " " + link
			if j, seen := firstWith[link]; seen {
				a, b := root(i), root(j)
				parent[max(a, b)] = min(a, b)
			} else {
				firstWith[link] = i
			}
		}
	}
	byRoot := map[int]workload{}
	for i, o := range volumes {
		byRoot[root(i)] = append(byRoot[root(i)], o)
	}
	for _, i := range slices.Sorted(maps.Keys(byRoot)) {
		all = append(all, byRoot[i])
	}
	return all
}

// linksOf returns keys that a volume has in common with the other volumes of its workload.
func linksOf(s *rules.State, o *v1alpha1.VolumeObject, separate bool) (pods []string) {
	if separate && !s.InUse(o) {
		return nil
	}
	for _, user := range volume.Users(o) {
		pods = append(pods, user.Pod+"/"+user.UID)
	}
	if slices.Sort(pods); separate {
		return []string{strings.Join(slices.Compact(pods), " ")}
	}
	return pods
}

// nameOf returns the name under which snapshots list a volume.
func nameOf(s *rules.State, o *v1alpha1.VolumeObject) string {
	if bound := s.Bound[o.Namespace+"/"+o.Spec.Claim]; bound != nil && bound.Name == o.Name {
		return o.Spec.Claim
	}
	return o.Name
}

// snapshot returns an unnamed Snapshot of the workload. It has no owner reference, so that it outlives
// its schedule.
func (w workload) snapshot(s *rules.State, series string) *v1alpha1.Snapshot {
	o := &v1alpha1.Snapshot{Namespace: w[0].Namespace,
		Labels: map[string]string{v1alpha1.LabelSchedule: series}}
	for _, v := range w {
		o.Spec.Claims = append(o.Spec.Claims, nameOf(s, v))
	}
	slices.Sort(o.Spec.Claims)
	return o
}

func seriesOf(o *v1alpha1.Snapshot) string { return o.Labels[v1alpha1.LabelSchedule] }

// memberOf returns the part of a Snapshot that belongs to the volume with the given ID, or nil.
func memberOf(o *v1alpha1.Snapshot, id string) *v1alpha1.SnapshotVolume {
	if i := slices.IndexFunc(o.Status.Volumes, func(v v1alpha1.SnapshotVolume) bool { return v.ID == id }); i >= 0 {
		return &o.Status.Volumes[i]
	}
	return nil
}
