package admin

import (
	"context"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/needs"
)

// NoteDownloads names the volumes of a snapshot whose upload may wait for a lazy restore.
func (c *Cluster) NoteDownloads(ctx context.Context, s *v1alpha1.Snapshot) {
	for _, v := range s.Status.Volumes {
		if o, err := c.VolumeOrClaim(ctx, v.Name); err == nil && needs.ReadsSource(o) {
			c.PrintLine("%s: the upload needs all content of %s, so it ends only after that volume's download; "+
				"see kubectl remora status -n %s %s", s.Name, v.Name, c.Namespace, v.Name)
		}
	}
}
