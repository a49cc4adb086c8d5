package volume

import (
	"cmp"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// This file translates between the model and the released fields of a Volume. Some of those have a
// second meaning, which no other file may know:
//
//	assignedNode   also the node of the Worker
//	ownerUID       also evictedOwner
//	restoredFrom   also restoredFromStandby and RestoredFromUpload
//	cloneOf        in a keeper's view, a task without a field in the Volume

const (
	// evictedOwner matches no pod.
	evictedOwner = "reverted"
	// restoredFromStandby keeps the sidecar of any release from starting a standby empty.
	restoredFromStandby = "standby"
	// RestoredFromUpload is status.restoredFrom of a clone with Task.ThroughBucket.
	RestoredFromUpload = "upload"
)

// Evict takes a volume from its former pods before a revert or a demotion. A node plugin fences a pod that
// still runs although its object is gone, because the owner's UID no longer matches.
func Evict(o *v1alpha1.VolumeObject, v *v1alpha1.Volume) {
	if o.Status.Guests, v.Clients = nil, nil; v.OwnerUID != "" {
		v.OwnerUID = evictedOwner
	}
}

// Worker returns the node whose keeper has the task of a volume without replicas, or "".
func Worker(v *v1alpha1.Volume) string { return v.AssignedNode }

// SetWorker gives the task of a volume without replicas to the keeper on a node, or to none.
func SetWorker(v *v1alpha1.Volume, node string) { v.AssignedNode = node }

// CompleteFirstReplica makes a volume usable whose Worker has created its first replica.
func CompleteFirstReplica(v *v1alpha1.Volume) {
	v.Phase = v1alpha1.VolumeReady
	SetWorker(v, "")
	Grow(v, nil)
}

// CloneThroughBucket sets Task.ThroughBucket for a clone.
func CloneThroughBucket(v *v1alpha1.Volume) { v.RestoredFrom = RestoredFromUpload }

// ClonedThroughBucket reports whether CloneThroughBucket was called for a volume.
func ClonedThroughBucket(v *v1alpha1.Volume) bool { return v.RestoredFrom == RestoredFromUpload }

// forbidEmptyStart marks a standby as a volume that must be restored.
func forbidEmptyStart(v *v1alpha1.Volume) { v.RestoredFrom = restoredFromStandby }

// restoreTarget returns the snapshot that a volume was restored from, or "" if users never named one.
func restoreTarget(o *v1alpha1.VolumeObject) string {
	if from := o.Status.RestoredFrom; from != restoredFromStandby && from != RestoredFromUpload {
		return from
	}
	return ""
}

// KeeperOn returns the role in which the keeper on a node may update a volume, and the value of cloneOf
// in its view.
func KeeperOn(o *v1alpha1.VolumeObject, node, disk string) (by Server, cloneOf string) {
	a := ActivityOf(o)
	by = Server{Node: node, Disk: disk, Owner: a.ServedBy == ByKeeper, Cloner: a.Worker == node}
	if by.Cloner {
		cloneOf = o.Status.Source.Volume
	}
	return by, cloneOf
}

// MayChooseKey reports whether a process may create the volume's first replica, and with it the key.
func (by Server) MayChooseKey() bool { return by.Owner || by.Cloner }

// TaskOf returns a keeper's task for a volume, and its last report. cloneOf is that of the keeper's view;
// only CloneReplica needs it. That task has no report, because its failures are events.
func TaskOf(v *v1alpha1.Volume, cloneOf string) (Task, Report) {
	revert, standby := &v.Revert, &v.Standby
	switch {
	case v.Reverting():
		task := Task{Kind: VerifyRevert, ID: revert.ID, Snapshot: revert.Number, Time: revert.Time}
		if revert.Phase == v1alpha1.RevertWriting {
			task.Kind = WriteRevert
		}
		return task, Report(revert.Report)
	case cloneOf != "":
		return Task{Kind: CloneReplica, ID: v.Group, Source: cloneOf, ThroughBucket: ClonedThroughBucket(v)}, Report{}
	case !standby.Promote && !standby.Warm && cmp.Or(standby.SeedReplica, standby.SeedDisk) == "":
		return Task{}, Report{}
	}
	task := Task{Kind: FollowBucket, ID: v.Group, Warm: standby.Warm, SeedReplica: standby.SeedReplica, SeedDisk: standby.SeedDisk}
	if standby.Promote {
		task.Kind = PromoteCopy
	}
	return task, Report{Done: standby.Report.Ready, Error: standby.Report.Error}
}

// OwnedForRevert reports whether a keeper owns the volume in order to revert it.
func OwnedForRevert(v *v1alpha1.Volume) bool { return v.Reverting() }

// SetReport records a keeper's report, and returns whether that changed the volume. It ignores the
// report on a task that has been replaced, or on a completed phase of a revert.
func SetReport(v *v1alpha1.Volume, task Task, r Report) (changed bool) {
	switch current, last := TaskOf(v, ""); {
	case current != task || last == r || task.Kind == NoTask || task.Reverts() && last.Done:
		return false
	case task.Reverts():
		v.Revert.Report = v1alpha1.RevertReport(r)
	default:
		v.Standby.Report = v1alpha1.StandbyReport{Ready: r.Done, Error: r.Error}
	}
	return true
}

// ReplaceWorker gives the task of a standby to the keeper on another node, or to none, which starts over.
func ReplaceWorker(o *v1alpha1.VolumeObject, v *v1alpha1.Volume, node string) {
	SetWorker(v, node)
	task := &o.Status.Standby.Keeper
	v.Standby.Report, task.SeedReplica, task.SeedDisk = v1alpha1.StandbyReport{}, "", ""
}
