package admin

import (
	"fmt"
	"maps"
	"slices"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

// coldData reports the volumes whose class no longer names their bucket, and reminds the user to
// protect the other buckets that hold cold data. examineProtection checks their versioning.
func (e *examination) coldData() {
	volumes := map[string]int{} // by bucket URL
	for _, o := range e.Volumes {
		switch cold := o.Status.Cold; {
		case e.ColdBucketKnown(o), cold.Bound() && e.Classes == nil:
			volumes[cold.Bucket]++
		case cold.Bound():
			e.add(doctor.Stops, "volume "+o.Namespace+"/"+o.Name,
				fmt.Sprintf("its cold data is in the bucket %s, but class %s was deleted or names another bucket",
					cold.Bucket, cold.Class),
				fmt.Sprintf("set spec.bucket.url of VolumeClass %s to %s again", cold.Class, cold.Bucket))
		}
	}
	for _, url := range slices.Sorted(maps.Keys(volumes)) {
		e.add(doctor.Fine, "cold data", fmt.Sprintf("%s may have the only copy of the cold or not yet downloaded data of %d "+
			"volume(s): that bucket needs versioning, and no lifecycle rule may delete or archive its current objects", url, volumes[url]), "")
	}
}
