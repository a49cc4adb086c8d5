package rules

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/webhook/spec"
)

// Needs returns what the State's Volumes and tombstones need. It omits the tombstones that cannot be
// parsed, whose keys are never deleted.
func (s *State) Needs() *needs.Set {
	from := needs.Objects{Volumes: s.Volumes, Buckets: map[string]string{}}
	for name := range spec.BuiltIn() {
		from.Buckets[name] = ""
	}
	for name, class := range s.Classes {
		from.Buckets[name] = class.Bucket.URL
	}
	for _, m := range s.Tombstones {
		if t, err := s.Tombstone(m); err == nil {
			from.Tombstones = append(from.Tombstones, t)
		}
	}
	return needs.Derive(from)
}

// noteBucketUse records that a volume can store snapshots, because its class may be gone or changed
// when the volume is purged. A pod stores snapshots through its own class, which can differ from the
// Volume's.
func (s *State) noteBucketUse(o *v1alpha1.VolumeObject) {
	if o.Annotations[v1alpha1.AnnotationBucketClass] != "" {
		return
	}
	class := o.Status.Cold.Class
	if s.Classes[o.Spec.Class].Bucket.URL != "" {
		class = o.Spec.Class
	} else if pod := s.Owner(o); pod != nil && class == "" {
		class = spec.BucketUsesOf(pod)[o.Labels[spec.Domain+"/volume"]].Class
	}
	if class != "" {
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.AnnotationBucketClass, class)
	}
}

// noteIndependence sets status.independent once the replicas of a lazily restored volume have reported
// that they no longer read its source. It reports whether it did.
func (s *State) noteIndependence(o *v1alpha1.VolumeObject) bool {
	if !needs.ReadsSource(o) || o.Status.Phase != v1alpha1.VolumeReady {
		return false
	}
	replicas := slices.DeleteFunc(slices.Clone(o.Status.Members), func(m v1alpha1.Member) bool { return m.Witness || m.Lost })
	for _, m := range replicas {
		if r := s.Replica(o, m); !s.inSync(o, m) || !r.Independent {
			return false
		}
	}
	o.Status.Independent = len(replicas) > 0
	if o.Status.Independent && volume.ActivityOf(o).Origin.Volume == "" {
		requestUnpin(o, o.ID()) // replicas that have pinned the source may be gone
	}
	return o.Status.Independent
}
