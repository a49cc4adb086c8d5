package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/report"
)

// ScrubResults maps the IDs of volumes with lost packs to what their replicas report.
type ScrubResults map[string]report.BucketScrub

func scrubResultsOf(s *rules.State) ScrubResults {
	all := ScrubResults{}
	for _, o := range s.Volumes {
		for _, m := range o.Status.Members {
			if scrub := s.Replica(o, m).BucketScrub; scrub != nil && scrub.Lost+scrub.Damaged > 0 {
				all[o.ID()] = *scrub
			}
		}
	}
	return all
}

// ScrubResults returns nothing for a user who may not read the nodes' reports.
func (c *Cluster) ScrubResults(ctx context.Context) ScrubResults {
	s, err := c.State(ctx)
	if err != nil {
		return nil
	}
	return scrubResultsOf(s)
}

// warning returns why the snapshot of a volume may not restore completely, or "".
func (r ScrubResults) Warning(v v1alpha1.SnapshotVolume) string {
	if scrub := r[v.ID]; scrub.Lost == 0 && (scrub.Damaged == 0 || v.Number > scrub.NewestDamaged) {
		return ""
	}
	return MemberName(v) + " may use packs that are missing or corrupt in the bucket; reads of their data would fail " +
		"with EIO (docs/backup/verify-and-repair.md#the-bucket-scrub)"
}

// MemberName returns the name by which users refer to one volume's snapshot.
func MemberName(v v1alpha1.SnapshotVolume) string {
	return strings.TrimSuffix(fmt.Sprintf("%s@%d", v.Name, v.Number), "@0")
}
