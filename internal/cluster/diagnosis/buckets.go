package diagnosis

import (
	"fmt"
	"maps"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/finding"
)

// InBucket reassures the owner of a volume whose download is interrupted.
const InBucket = "the content that is not downloaded yet is still in the bucket"

// downloads reports the progress of each lazy restore, and what slows or blocks it.
func (e *examination) downloads() {
	for _, o := range e.Volumes {
		d, node := e.Download(o)
		if d == nil {
			continue
		}
		if o.State() == v1alpha1.StateUnavailable {
			e.add(finding.Warns, aboutVolume(o), "its download is paused until the volume has a quorum; "+InBucket, "")
			continue
		}
		level, fix := finding.Fine, d.Problem.Fix()
		if d.Problem != "" {
			level = finding.Warns
		}
		if d.Problem.Blocks() {
			fix += fmt.Sprintf("; for the error, see the event DownloadFailed: kubectl -n %s describe volumes.remora.dev %s",
				o.Namespace, o.Name)
		}
		e.add(level, aboutVolume(o), fmt.Sprintf("node %s is %v", node, d), fix)
	}
}

// bucketScrubs reports the volumes with lost packs, and those whose packs are not verified in time.
func (e *examination) bucketScrubs() {
	for _, o := range e.Volumes {
		for _, m := range o.Status.Members {
			scrub := e.Replica(o, m).BucketScrub
			if scrub == nil {
				continue
			}
			if text, fix := scrub.Problem(); text != "" {
				e.add(finding.Warns, aboutVolume(o), text, fix)
				break
			}
		}
	}
}

// coldData reports the volumes that cannot get their class's eviction limits, and those whose class no
// longer names their bucket. It reminds the user to protect the other buckets that hold cold data.
// examineProtection checks their versioning.
func (e *examination) coldData() {
	volumes := map[string]int{} // by bucket URL
	for _, o := range e.Volumes {
		if text := e.EvictionKept(o); text != "" {
			e.add(finding.Warns, aboutVolume(o), text, rules.FixEvictionKept)
		}
		switch cold := o.Status.Cold; {
		case e.ColdBucketKnown(o), cold.Bound() && e.Classes == nil:
			volumes[cold.Bucket]++
		case cold.Bound():
			e.add(finding.Stops, "volume "+o.Namespace+"/"+o.Name,
				fmt.Sprintf("its cold data is in the bucket %s, but class %s was deleted or names another bucket",
					cold.Bucket, cold.Class),
				fmt.Sprintf("set spec.bucket.url of VolumeClass %s to %s again", cold.Class, cold.Bucket))
		}
	}
	for _, url := range slices.Sorted(maps.Keys(volumes)) {
		e.add(finding.Fine, "cold data", fmt.Sprintf("%s may have the only copy of the cold or not yet downloaded data of %d "+
			"volume(s): that bucket needs versioning, and no lifecycle rule may delete or archive its current objects", url, volumes[url]), "")
	}
}
