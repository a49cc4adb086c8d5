// Package needs derives what a cluster must keep: snapshots, volume keys and VolumeClasses.
//
//  1. Derive turns the cluster's objects into a Set. It has no I/O and no clock.
//  2. The controller reconciles the pins in the bucket to the Set, so that a lost pin returns. Pins
//     protect a snapshot from processes that cannot read the objects, such as other clusters.
//  3. Every deletion consults a Set of objects that liveneeds.Read has just read from the API
//     server, so that the absence of a pin never permits a deletion.
//
// A need ends only on positive evidence: status.independent of a Volume, the purge of a tombstone,
// or the deletion of a VolumeSnapshotContent or of the object that requests a restore.
package needs

import (
	"fmt"
	"strings"
	"time"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// Objects is the input of Derive. A Set covers only the objects that it was derived from.
type Objects struct {
	Volumes       []*v1alpha1.VolumeObject
	Tombstones    []volume.Tombstone
	Contents      []snapv1.VolumeSnapshotContent       // of any driver
	GroupContents []groupv1.VolumeGroupSnapshotContent // of any driver
	Snapshots     []v1alpha1.Snapshot
	Requests      []Request
	// Buckets maps each existing class, including the built-in ones, to the URL of its bucket, which
	// may be empty. It affects only Set.Keys.
	Buckets map[string]string
}

// Set lists what must be kept, in the order of the objects.
type Set struct {
	Snapshots []Snapshot
	Keys      []Key
	Classes   []Class
}

// Derive returns everything that the objects need.
func Derive(from Objects) *Set {
	s := &Set{}
	for _, o := range from.Volumes {
		s.addVolume(Dependent{Kind: KindVolume, Namespace: o.Namespace, Name: o.Name}, o)
	}
	for _, t := range from.Tombstones {
		o := t.Volume
		by := Dependent{Kind: KindTombstone, Namespace: o.Namespace, Name: o.Name, Until: t.Until}
		if t.Purge {
			s.addKeyOfPurged(o, from.Buckets)
		} else {
			s.addVolume(by, o)
		}
	}
	for _, r := range from.Requests {
		s.addRequest(r, from.Volumes)
	}
	for i := range from.Contents {
		s.addContent(&from.Contents[i])
	}
	for i := range from.GroupContents {
		s.addGroupContent(&from.GroupContents[i])
	}
	for i := range from.Snapshots {
		s.addSnapshot(&from.Snapshots[i])
	}
	return s
}

func (s *Set) addVolume(by Dependent, o *v1alpha1.VolumeObject) {
	s.addSource(by, o)
	s.addRevert(by, o)
	s.addKeysOfVolume(by, o)
	s.addClassesOfVolume(by, o)
}

// Kind is the kind of a Dependent.
type Kind string

// The kinds of objects that need something.
const (
	KindVolume       Kind = "Volume"
	KindTombstone    Kind = "the deleted Volume" // it can still be undeleted
	KindPurged       Kind = "any snapshots of Volume"
	KindContent      Kind = "VolumeSnapshotContent"
	KindGroupContent Kind = "VolumeGroupSnapshotContent"
	KindSnapshot     Kind = "Snapshot"
	KindClaim        Kind = "claim"
	KindPod          Kind = "pod"
	KindStatefulSet  Kind = "StatefulSet"
)

// Dependent is an object that needs a snapshot, a key or a class.
type Dependent struct {
	Kind      Kind
	Namespace string // empty for a VolumeSnapshotContent
	Name      string
	// Until is when a tombstone expires. It appears only in messages.
	Until time.Time
	// VolumeSnapshot is the NAMESPACE/NAME of the VolumeSnapshot that a content is bound to.
	VolumeSnapshot string
}

// IsContent reports whether the object is the content of a VolumeSnapshot or a VolumeGroupSnapshot.
func (d Dependent) IsContent() bool { return d.Kind == KindContent || d.Kind == KindGroupContent }

// boundKind returns the kind of the object that a content is bound to.
func (d Dependent) boundKind() string { return strings.TrimSuffix(string(d.Kind), "Content") }

// String names the object in a message.
func (d Dependent) String() string {
	if d.IsContent() {
		return fmt.Sprintf("%s %s (%s %s)", d.Kind, d.Name, d.boundKind(), d.VolumeSnapshot)
	}
	return fmt.Sprintf("%s %s/%s", d.Kind, d.Namespace, d.Name)
}

// Removal explains how to remove the object, and with it all of its needs.
func (d Dependent) Removal() string {
	switch d.Kind {
	case KindTombstone:
		return fmt.Sprintf("wait until the volume can no longer be undeleted, which is after %s and once no "+
			"PersistentVolume names it", d.Until.UTC().Format(time.RFC3339))
	case KindContent, KindGroupContent:
		return fmt.Sprintf("delete %s %s and %s %s first", d.boundKind(), d.VolumeSnapshot, d.Kind, d.Name)
	}
	return fmt.Sprintf("if %v is no longer needed, delete it first", d)
}

// first returns the first need that matches.
func first[T any](all []T, matches func(T) bool) (none T, found bool) {
	for _, need := range all {
		if matches(need) {
			return need, true
		}
	}
	return none, false
}
