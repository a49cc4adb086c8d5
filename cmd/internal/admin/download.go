package admin

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/volume/needs"
)

const inBucket = "the content that is not downloaded yet is still in the bucket"

// downloads reports the progress of each lazy restore, and what slows or blocks it.
func (e *examination) downloads() {
	for _, o := range e.Volumes {
		d, node := e.Download(o)
		if d == nil {
			continue
		}
		if o.State() == v1alpha1.StateUnavailable {
			e.add(doctor.Warns, aboutVolume(o), "its download is paused until the volume has a quorum; "+inBucket, "")
			continue
		}
		level, fix := doctor.Fine, d.Problem.Fix()
		if d.Problem != "" {
			level = doctor.Warns
		}
		if d.Problem.Blocks() {
			fix += fmt.Sprintf("; for the error, see the event DownloadFailed: kubectl -n %s describe volumes.remora.dev %s",
				o.Namespace, o.Name)
		}
		e.add(level, aboutVolume(o), fmt.Sprintf("node %s is %v", node, d), fix)
	}
}

// NoteDownloads names the volumes of a snapshot whose upload may wait for a lazy restore.
func (c *Cluster) NoteDownloads(ctx context.Context, s *v1alpha1.Snapshot) {
	for _, v := range s.Status.Volumes {
		if o, err := c.VolumeOrClaim(ctx, v.Name); err == nil && needs.ReadsSource(o) {
			c.PrintLine("%s: the upload needs all content of %s, so it ends only after that volume's download; "+
				"see kubectl remora status -n %s %s", s.Name, v.Name, c.Namespace, v.Name)
		}
	}
}
