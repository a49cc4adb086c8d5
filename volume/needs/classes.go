package needs

import (
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Use is what a Dependent needs a class for.
type Use int

// The uses of a class.
const (
	// UseSettings means that the class must exist, because pods cannot start without it.
	UseSettings Use = iota
	// UseSnapshot means that the class must name the bucket that holds a snapshot.
	UseSnapshot
	// UseColdData means that the class must name the bucket Class.Bucket, which holds volume data.
	UseColdData
	// UseListing means that the class must have a bucket, because a Snapshot is shown as stored there.
	UseListing
)

// Class is a VolumeClass that must be kept.
type Class struct {
	By     Dependent
	Name   string
	Use    Use
	Bucket string // the URL, for UseColdData
}

// Class returns what needs a class for the given use. url is the class's current bucket, and former lists those
// that were copied to it. Cold data in another bucket does not count, so that a class can return to that bucket.
func (s *Set) Class(name, url string, use Use, former ...string) (Class, bool) {
	return first(s.Classes, func(c Class) bool {
		switch {
		case c.Name != name || c.Use != use:
			return false
		case use == UseColdData:
			return c.Bucket == url || slices.Contains(former, c.Bucket)
		}
		return use == UseSettings || url != ""
	})
}

func (s *Set) addClassesOfVolume(by Dependent, o *v1alpha1.VolumeObject) {
	if by.Kind == KindVolume { // the settings of a deleted volume can be recreated before an undelete
		s.Classes = append(s.Classes, Class{By: by, Name: o.Spec.Class, Use: UseSettings})
	}
	if cold := o.Status.Cold; cold.Bound() {
		s.Classes = append(s.Classes, Class{By: by, Name: cold.Class, Use: UseColdData, Bucket: cold.Bucket})
	}
	if class := o.Status.Source.Class; class != "" {
		s.Classes = append(s.Classes, Class{By: by, Name: class, Use: UseSnapshot})
	}
}
