package simulation

import (
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
)

// toggleClassSchedule sets or removes the schedule of a class, which may lack a bucket.
func (w *world) toggleClassSchedule() bool {
	return w.editSomeClass(func(class *v1alpha1.VolumeClass) {
		if p := &class.Spec.Snapshots; p.Schedule == "" {
			p.Schedule, p.Retention.Last = "@every 2m", new(v1alpha1.Count(1+w.rng.IntN(2)))
		} else if w.chance(50) {
			*p = v1alpha1.SnapshotPolicy{Keep: p.Keep}
		}
	})
}

// awaitCoverage waits for a run of the classes' schedules without faults, and then removes them.
func (w *world) awaitCoverage() {
	scheduled := func(class *v1alpha1.VolumeClass) bool { return class.Spec.Snapshots.Schedule != "" }
	if len(where(w.api.objects, scheduled)) == 0 {
		return
	}
	w.eventually(20*time.Minute, func() {}, property{"a class's schedule covers every volume, or its status says why", (*world).checkCoverage})
	for _, old := range where(w.api.objects, scheduled) {
		next := copyOf(old)
		next.Spec.Snapshots = v1alpha1.SnapshotPolicy{Keep: old.Spec.Snapshots.Keep}
		w.applyClass(old, next)
	}
}

// checkCoverage accepts an explanation only after minutes without faults, so that a failure that has passed
// cannot excuse a volume.
func (w *world) checkCoverage() error {
	var outcomes []string
	for o := range each[*v1alpha1.VolumeObject](w.api.objects) {
		class, backup := w.class(o.Spec.Class), o.Status.Backup
		if class == nil || class.Spec.Snapshots.Schedule == "" || !volume.NeedsBackup(o) {
			continue
		}
		_, g := w.findGroup(o.Namespace, o.Spec.Class, backup.Snapshot)
		switch {
		case g != nil && backup.RecoveryPoint.After(w.calmSince.Add(-time.Minute)) &&
			slices.ContainsFunc(g.Members, func(m inventory.Member) bool { return string(m.ID) == o.ID() }):
			outcomes = append(outcomes, "outcome: a class's schedule covers a volume")
		case backup.Message != "" && (class.Spec.Bucket.URL == "" || time.Since(w.calmSince) > 10*time.Minute):
			outcomes = append(outcomes, "outcome: the status explains a missed snapshot")
			w.log("Volume %s: %s", o.Name, backup.Message)
		default:
			return fmt.Errorf("Volume %s has no recent recovery point: %+v", o.Name, backup)
		}
	}
	for _, outcome := range outcomes {
		w.count(outcome)
	}
	return nil
}
