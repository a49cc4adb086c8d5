package simulation

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// version identifies the content of a volume after a write. An empty volume has version 0.
type version int

type write struct {
	parent version
	size   int64 // of the volume, which the write may have filled
	volume string
	// unrelated is set for a write of the other site, and for one that was discarded.
	unrelated bool
}

// promises is what users have been acknowledged, and what they have given up.
type promises struct {
	writes []write            // by version
	latest map[string]version // by volume ID
	// expected holds the version that each claim, workload and snapshot must include, by name.
	expected map[string]version
	// writtenTo holds the ID of the volume that received the last write of each claim and workload.
	writtenTo map[string]string
	// discarded holds the IDs of the volumes, and the names of the Snapshots, that a user has
	// deleted.
	discarded map[string]bool
	// forfeited holds the IDs of the volumes, and the names of the contents, that a fault has
	// destroyed.
	forfeited map[string]bool
	// retained holds the handles of the volumes that outlive their claims.
	retained map[string]bool
	// unlisted holds the superseded uploads and deleted snapshots that the repair of a catalog may list again.
	unlisted map[snapshotRef]bool

	// reverted holds the requests that have been carried out, and imported the handles that have been imported.
	reverted, imported map[string]bool

	// staysPinned holds the names of the contents for which an event has reported that their pin stays.
	staysPinned map[string]bool

	restores []*requestedRestore

	prunes    bool                // a class has had snapshots.keep
	keepsKeys map[string]bool     // classes that have had a bucket, or have been deleted
	classesOf map[string][]string // the classes that each volume and its pods have had, by its ID
	abandoned map[string]bool     // URLs of the buckets that a class has stopped naming
}

func newPromises() promises {
	return promises{writes: []write{{}}, latest: map[string]version{}, expected: map[string]version{},
		discarded: map[string]bool{}, forfeited: map[string]bool{}, keepsKeys: map[string]bool{},
		classesOf: map[string][]string{}, abandoned: map[string]bool{}, retained: map[string]bool{},
		reverted: map[string]bool{}, imported: map[string]bool{}, staysPinned: map[string]bool{},
		writtenTo: map[string]string{}, unlisted: map[snapshotRef]bool{}}
}

// expectedIn returns the version that a claim's Volume must include. If a Volume is deleted before
// its claim is bound, the claim gets another one, and writes to that.
func (p *promises) expectedIn(o *v1alpha1.VolumeObject) version {
	if id, written := p.writtenTo[o.Spec.Claim]; written && id != o.ID() {
		return p.latest[o.ID()]
	}
	return p.expected[o.Spec.Claim]
}

// includes reports whether v is the version earlier, or was written on top of it.
func (p *promises) includes(v, earlier version) bool {
	for v > earlier {
		v = p.writes[v].parent
	}
	return v == earlier
}

// noteClass records the change of a class. old or next is nil if the class is created or deleted.
func (p *promises) noteClass(old, next *v1alpha1.VolumeClass) {
	if old != nil && (next == nil || next.Spec.Bucket.URL != old.Spec.Bucket.URL) {
		p.keepsKeys[old.Name], p.abandoned[old.Spec.Bucket.URL] = true, true
	}
	if next != nil {
		p.keepsKeys[next.Name] = p.keepsKeys[next.Name] || next.Spec.Bucket.URL != ""
		p.prunes = p.prunes || next.Spec.Snapshots.Keep != nil
	}
}

func (p *promises) noteUse(id, class string) {
	if !slices.Contains(p.classesOf[id], class) {
		p.classesOf[id] = append(p.classesOf[id], class)
	}
}

// noteRetention records the reclaim policy of a PersistentVolume that is about to be deleted.
func (p *promises) noteRetention(pv *corev1.PersistentVolume) {
	if retains(pv) {
		p.retained[pv.Spec.CSI.VolumeHandle] = true
	}
}
