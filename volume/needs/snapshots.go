package needs

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Snapshot is a snapshot in a bucket that must be kept. Either Group is set, or Volume and Number.
type Snapshot struct {
	By        Dependent
	Namespace string
	Class     string // the class that names the bucket; empty for a Request

	Group  string // name of a snapshot group
	Volume string // ID or name of the volume that the snapshot was taken of
	Number uint64

	// Unresolved means that By has yet to look the snapshot up, so its group must stay listed.
	// Otherwise the group may be deleted, and only the data must stay.
	Unresolved bool
	// Revert means that By is being reverted to the snapshot, or that the snapshot can undo its revert.
	Revert bool
}

// Member identifies one volume's snapshot in a snapshot group.
type Member struct {
	Group      string // empty for a snapshot without a group
	VolumeID   string
	VolumeName string
	Number     uint64
}

// Covers reports whether m, in the given namespace, is the snapshot that is needed. It ignores the
// bucket, because a class may have named another one earlier.
func (s Snapshot) Covers(namespace string, m Member) bool {
	if s.Namespace != namespace {
		return false
	}
	if s.Group != "" {
		return s.Group == m.Group
	}
	return s.Number == m.Number && (s.Volume == m.VolumeID || s.Volume == m.VolumeName)
}

// Explain names what needs the snapshot, and how to end that need.
func (s Snapshot) Explain() string {
	switch {
	case s.By.Kind == KindClaim:
		return fmt.Sprintf("%v has yet to be restored from it; fix: start a pod on that claim, or %s", s.By, s.By.Removal())
	case s.By.Kind == KindPod || s.By.Kind == KindStatefulSet:
		return fmt.Sprintf("%v has yet to restore a volume from it; fix: wait until the workload has started, or remove "+
			`its annotation "from"`, s.By)
	case s.By.Kind != KindVolume:
		return fmt.Sprintf("%v needs it; fix: %s", s.By, s.By.Removal())
	case s.Revert:
		return fmt.Sprintf("%v is being reverted; fix: wait for the revert, or cancel it", s.By)
	case s.Unresolved:
		return fmt.Sprintf("%v has yet to be restored from it; fix: start a pod on that volume, or %s", s.By, s.By.Removal())
	}
	return fmt.Sprintf("%v still reads from it; fix: run a pod on that volume until its status.independent is true, or %s",
		s.By, s.By.Removal())
}

// ReadsSource reports whether a Volume may have data that exists only in the snapshot that it was
// restored from.
func ReadsSource(o *v1alpha1.VolumeObject) bool { return volume.ActivityOf(o).ReadsSnapshot() }

// addSource adds the snapshot that a volume is restored from.
func (s *Set) addSource(by Dependent, o *v1alpha1.VolumeObject) {
	need := Snapshot{By: by, Namespace: o.Namespace, Class: cmp.Or(o.Status.Cold.Class, o.Spec.Class)}
	source := o.Status.Source
	switch {
	case source.ID != "" && ReadsSource(o):
		need.Volume, need.Number = source.ID, source.Number
	case o.Status.Phase == v1alpha1.VolumePending && by.Kind == KindVolume && !volume.IsPlaceholder(o):
		need.Unresolved = true
		need.setFrom(cmp.Or(o.Status.RestoredFrom, o.Spec.From))
	case o.Status.Phase != v1alpha1.VolumePending && ReadsSource(o):
		need.setFrom(o.Status.RestoredFrom)
	}
	if need.Group != "" || need.Number != 0 {
		s.Snapshots = append(s.Snapshots, need)
	}
}

// addRevert adds the target and the safety snapshot of an unfinished revert.
func (s *Set) addRevert(by Dependent, o *v1alpha1.VolumeObject) {
	revert := &o.Status.Revert
	if !revert.Active() {
		return
	}
	s.Classes = append(s.Classes, Class{By: by, Name: o.Spec.Class, Use: UseSnapshot})
	need := Snapshot{By: by, Namespace: o.Namespace, Class: o.Spec.Class, Unresolved: true, Revert: true}
	for _, v := range revert.Volumes {
		need.Volume, need.Number = v.ID, v.Number
		s.Snapshots = append(s.Snapshots, need)
	}
	need.Volume, need.Number = "", 0
	target, _ := revert.Target()
	for _, need.Group = range []string{target, revert.Safety} {
		if need.Group != "" {
			s.Snapshots = append(s.Snapshots, need)
		}
	}
}

// setFrom sets the snapshot from a value of the annotation "from". The newest state and a point in
// time name no particular snapshot, so only the pin of the restoring sidecar protects those.
func (s *Snapshot) setFrom(from string) {
	name, which, _ := strings.Cut(strings.TrimSpace(from), "@")
	if number, err := strconv.ParseUint(which, 10, 64); err == nil {
		s.Volume, s.Number = name, number
	} else if which != "latest" && !strings.Contains(which, ":") {
		s.Group = which
	}
}
