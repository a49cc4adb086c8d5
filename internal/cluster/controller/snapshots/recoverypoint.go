package snapshots

import (
	"cmp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// plan is a schedule that covers a volume.
type plan struct {
	name    string             // KIND/NAME
	times   *schedule.Schedule // nil if the schedule is invalid
	since   time.Time
	problem string
}

// backupStatus derives status.backup of a volume.
func (c *coverage) backupStatus(o *v1alpha1.VolumeObject) (status v1alpha1.BackupStatus) {
	was, now := o.Status.Backup, metav1.NewTime(c.now.Truncate(time.Second))
	status.Snapshot, status.RecoveryPoint = c.recoveryPoint(o)
	if !volume.NeedsBackup(o) {
		return status
	}
	plans, omitted := c.plansOf(o)
	if s := c.scheduleOfClass(o.Spec.Class); s.series != "" {
		last, _ := c.lastAttempt(o, s.series)
		status.LastScheduleTime = cmp.Or(metav1.NewTime(latest(last.At, c.started[o.ID()])), now)
		p := plan{name: v1alpha1.KindVolumeClass + "/" + o.Spec.Class, times: s.times}
		if s.problem != nil {
			p.problem = rules.OneLine(s.problem)
		}
		plans = slices.Insert(plans, 0, p)
	}
	if len(plans) == 0 {
		status.Message = omitted
		return status
	}
	status.ScheduledSince = cmp.Or(was.ScheduledSince, now)
	for _, p := range plans {
		deadline := cmp.Or(was.Deadline, now).Time // an invalid schedule does not postpone it
		if p.times != nil {
			deadline = p.times.Deadline(latest(status.RecoveryPoint.Time, status.ScheduledSince.Time, p.since))
		}
		if status.Schedule == "" || deadline.Before(status.Deadline.Time) {
			status.Schedule, status.Deadline = p.name, metav1.NewTime(deadline)
			status.Message = cmp.Or(c.missingBucket(o), c.lastProblemOf(o, status.RecoveryPoint.Time), p.problem)
		}
	}
	return status
}

// missingBucket explains that a volume's snapshots will fail because its pod is older than the bucket of
// its class. It returns "" if that is not the case, or not known.
func (c *coverage) missingBucket(o *v1alpha1.VolumeObject) string {
	inEffect := c.state.Settings(o)
	if inEffect == nil || inEffect.Bucket || c.state.Classes[o.Spec.Class].Bucket.URL == "" {
		return ""
	}
	return "the volume's pod started before VolumeClass " + o.Spec.Class + " had a bucket, so it cannot store snapshots; " +
		"fix: restart the workload"
}

// recoveryPoint returns the stored Snapshot with the newest state of a volume, and the time of that state.
func (c *coverage) recoveryPoint(o *v1alpha1.VolumeObject) (name string, at metav1.Time) {
	var highest uint64
	for _, s := range c.byMember[o.ID()] {
		temporary := inventory.Managed(s.Name) && strings.HasPrefix(s.Name, inventory.ClonePrefix)
		if s.Status.Phase != v1alpha1.SnapshotStored || deleteRequested(s) || temporary {
			continue
		}
		// The snapshot of an unmounted clone repeats its source's number with a later time.
		if m := memberOf(s, o.ID()); m != nil && (m.Number > highest || m.Number == highest && m.Time.Before(&at)) {
			name, at, highest = s.Name, m.Time, m.Number
		}
	}
	return name, at
}

// lastProblemOf returns why a volume's newest scheduled Snapshot since its recovery point has failed or
// waits for the bucket, or "".
func (c *coverage) lastProblemOf(o *v1alpha1.VolumeObject, recoveryPoint time.Time) (text string) {
	newest := recoveryPoint
	for _, s := range c.snapshotsOf(o) {
		if seriesOf(s) == "" || s.Status.Message == "" || s.CreationTimestamp.Time.Before(newest) {
			continue
		}
		switch reason := s.Status.Reason; {
		case s.Status.Phase == v1alpha1.SnapshotFailed && s.CreationTimestamp.After(recoveryPoint):
			text, newest = s.Name+" has failed: "+s.Status.Message, s.CreationTimestamp.Time
		case s.Status.Phase == v1alpha1.SnapshotUploading && (reason == v1alpha1.SnapshotBucketFull || reason == v1alpha1.SnapshotUploadDelayed):
			return s.Name + ": " + s.Status.Message // later snapshots fail because of this one
		}
	}
	return text
}

// plansOf returns the SnapshotSchedules that cover a volume. omitted explains why there are none, if the
// namespace's owner may expect one.
func (c *coverage) plansOf(o *v1alpha1.VolumeObject) (plans []plan, omitted string) {
	users, hasBucket := c.state.Users(o), c.state.Classes[bucketClass(c.state, o)].Bucket.URL != ""
	for _, s := range c.schedules {
		if s.Spec.Suspend {
			continue
		}
		p := plan{name: v1alpha1.KindSnapshotSchedule + "/" + s.Name, since: s.CreationTimestamp.Time}
		if times, _, problems := c.Schedules.timesOf(s); len(problems) == 0 {
			p.times = times
		}
		switch {
		case c.selects(s.Spec.SnapshotSpec, o, users):
			if !hasBucket {
				p.problem = "VolumeClass " + o.Spec.Class + " has no bucket; fix: add spec.bucket to the class, and restart the workload"
			}
			plans = append(plans, p)
		case len(users) > 0 || len(s.Spec.AllClaims()) > 0 || !hasBucket:
		case o.Status.Backup.Schedule == p.name:
			// The schedule has selected the volume's last pod. Another pod may be about to start.
			if o.Status.Backup.Overdue(c.now) {
				p.problem = explainOmission(s.Name)
			}
			plans = append(plans, p)
		default:
			omitted = cmp.Or(omitted, explainOmission(s.Name))
		}
	}
	return plans, omitted
}

func explainOmission(schedule string) string {
	return "no pod uses the volume, so SnapshotSchedule " + schedule + " omits it; fix: list it in spec.claims of a " +
		"schedule, or set snapshots.schedule in its VolumeClass"
}

// selects reports whether a spec selects a volume that the given pods use.
func (c *coverage) selects(s v1alpha1.SnapshotSpec, o *v1alpha1.VolumeObject, users []*corev1.Pod) bool {
	named := func(in []string, names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(in, name) })
	}
	if claims := s.AllClaims(); len(claims) > 0 || wholeNamespace(s) {
		return len(claims) == 0 || named(claims, o.Name, nameOf(c.state, o))
	}
	selector, err := metav1.LabelSelectorAsSelector(cmp.Or(s.Selector, &metav1.LabelSelector{}))
	return err == nil && slices.ContainsFunc(users, func(pod *corev1.Pod) bool {
		names := []string{nameOf(c.state, o), o.Labels[spec.Domain+"/volume"]}
		for _, use := range pvc.Uses(pod) {
			if use.Claim == o.Spec.Claim {
				names = append(names, use.Volume)
			}
		}
		return selector.Matches(labels.Set(pod.Labels)) && (len(s.Volumes) == 0 || named(s.Volumes, names...))
	})
}
