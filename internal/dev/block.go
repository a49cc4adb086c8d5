package dev

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/webhook/spec"
)

// checkMode rejects a change of mode or file system type for an existing block volume. The opposite
// change is checked by the sidecar, because only the sidecar can see whether a volume contains
// files.
func checkMode(ctx context.Context, p *podSpec, v spec.Volume, l layout) error {
	object, err := authority.Files{Dir: l.volumes(p.namespace)}.Get(ctx, p.object(v.Name))
	if err != nil || object.FSType == "" {
		// The sidecar reports an unreadable Volume object.
		return nil
	}
	if err := v.CheckMode(object.Name, object.FSType); err != nil {
		return fmt.Errorf("pod %s: %w", p.title, err)
	}
	return nil
}

// writeDisks writes a table of the block volumes, if there are any.
func writeDisks(w io.Writer, r status.Report) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	head := "\nBLOCK VOLUME\tFS\tSIZE\tUSED\tDISCARDED\n"
	for _, p := range r.Pods {
		for _, v := range p.Volumes {
			if v.Block != nil {
				fmt.Fprintf(t, "%s%s\t%s\t%s\t%s\t%s\n", head, tenant(&p)+v.Volume, v.Block.FSType,
					humanSize(v.Size), humanSize(v.Used), humanSize(v.Block.Discarded))
				head = ""
			}
		}
	}
	return t.Flush()
}
