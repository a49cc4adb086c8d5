package needs

import (
	"github.com/remora-storage/remora/api/v1alpha1"
)

// Key is a volume key that must be kept, together with the version of the key service that wraps it.
// The key does not exist if the volume is unencrypted, or has not created its key yet.
type Key struct {
	By Dependent
	ID string // ID of the volume
}

// Key returns what needs the key of the volume with the given ID.
func (s *Set) Key(id string) (Key, bool) {
	return first(s.Keys, func(k Key) bool { return k.ID == id })
}

func (s *Set) addKeysOfVolume(by Dependent, o *v1alpha1.VolumeObject) {
	// A restore or a clone creates its key long before it sets status.keyID.
	begun := o.Status.Phase == v1alpha1.VolumePending && o.Status.AssignedNode+o.Status.OwnerUID != ""
	if o.Status.KeyID != "" || begun {
		s.Keys = append(s.Keys, Key{By: by, ID: o.ID()})
	}
	if source := o.Status.Source.ID; source != "" {
		s.Keys = append(s.Keys, Key{By: by, ID: source})
	}
}

// addKeyOfPurged keeps the key of a purged volume, unless the volume is known to have no snapshots.
func (s *Set) addKeyOfPurged(o *v1alpha1.VolumeObject, buckets map[string]string) {
	url, classExists := buckets[o.Spec.Class]
	usedBucket := o.Annotations[v1alpha1.AnnotationBucketClass] != "" || o.Status.Cold.Bound()
	if usedBucket || !classExists || url != "" {
		by := Dependent{Kind: KindPurged, Namespace: o.Namespace, Name: o.Name}
		s.Keys = append(s.Keys, Key{By: by, ID: o.ID()})
	}
}

func (s *Set) addSnapshot(o *v1alpha1.Snapshot) {
	by := Dependent{Kind: KindSnapshot, Namespace: o.Namespace, Name: o.Name}
	if o.Status.Phase == v1alpha1.SnapshotStored {
		s.Classes = append(s.Classes, Class{By: by, Name: o.Status.Class, Use: UseListing})
	}
	for _, v := range o.Status.Volumes {
		s.Keys = append(s.Keys, Key{By: by, ID: v.ID})
	}
}
