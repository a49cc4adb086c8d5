package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// shown is the output of `remora snapshot show -o json`. For an unfinished snapshot, only Volume
// and entry are set.
type shown struct {
	Volume string `json:"volume"`
	entry
	Class  string `json:"class,omitempty"`  // the volume's class
	Size   int64  `json:"size,omitempty"`   // the volume's size limit in bytes; 0 means none
	Packs  int    `json:"packs,omitempty"`  // number of packs that the snapshot references
	Stored int64  `json:"stored,omitempty"` // total size of those packs in bytes
}

func snapshotShowCommand() *cobra.Command {
	var from groupFlags
	help := snapshotcli.Help{
		Long: `Show the details of a snapshot in the bucket. Without @N, the newest snapshot is shown.
A NAME that is not a volume refers to a snapshot group.

The details come from the bucket, so the volume itself need not exist anymore.`,
		Example: "  remora snapshot show data-db-0@1\n  remora snapshot show monday -o json",
	}
	cmd := snapshotcli.ShowCommand(help, from.printDetails)
	from.flags(cmd, dirUsage)
	from.namespaceFlag(cmd)
	return cmd
}

// printDetails prints a snapshot or a snapshot group.
func (g *groupFlags) printDetails(cmd *cobra.Command, snapshot string, asJSON bool) error {
	if group, err := g.findGroup(cmd.Context(), snapshot); err != nil {
		return fmt.Errorf("snapshot %s: %w", snapshot, err)
	} else if group != nil {
		return writeGroup(cmd.OutOrStdout(), group, asJSON)
	}
	s, err := g.show(cmd.Context(), g.qualify(snapshot))
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", snapshot, err)
	}
	if asJSON {
		return writeJSON(cmd.OutOrStdout(), s)
	}
	return writeShown(cmd.OutOrStdout(), &s)
}

func (o *sourceFlags) show(ctx context.Context, text string) (s shown, err error) {
	name, number, err := o.resolve(ctx, text)
	if err != nil {
		return s, err
	}
	source, err := o.source(ctx, name)
	if err != nil {
		return s, err
	}
	c, err := source.Catalogue(ctx)
	if err != nil {
		return s, err
	}
	if found := c.Find(number); found != nil && found.Phase != pack.Stored {
		return shown{Volume: c.Volume, entry: entryOf(found)}, nil
	}
	m, err := restore.Find(ctx, source, number)
	if err != nil {
		return s, err
	}
	return showManifest(c, m), nil
}

func showManifest(c *pack.Catalogue, m *restore.Snapshot) shown {
	s := shown{Volume: c.Volume, Class: m.Class, Size: m.Size, Packs: len(m.Packs)}
	if found := c.Find(m.Number); found != nil {
		s.entry = entryOf(found)
	}
	for i := range m.Packs {
		s.Stored += m.Packs[i].Size
	}
	return s
}

func writeShown(w io.Writer, s *shown) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	plain.Fprintf(t, "volume\t%s\nsnapshot\t@%d\ntime\t%s\nstate\t%s\n", s.Volume, s.Number, s.Time.Local().Format(time.DateTime), s.state())
	if s.Phase == pack.Stored {
		limit := "none"
		if s.Size > 0 {
			limit = mebibytes(s.Size)
		}
		plain.Fprintf(t, "content\t%s\nsent\t%s\nneeds\t%s in the bucket, %d objects\nclass\t%s\nlimit\t%s\n",
			mebibytes(s.Bytes), mebibytes(s.Sent), mebibytes(s.Stored), s.Packs, s.Class, limit)
	}
	return t.Flush()
}

func writeGroup(w io.Writer, g *inventory.Group, asJSON bool) error {
	if asJSON {
		return writeJSON(w, g)
	}
	state := "stored"
	if g.Deleting {
		state = "being deleted"
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	plain.Fprintf(t, "name\t%s\ntime\t%s\nstate\t%s\nconsistency\t%s\nschedule\t%s\n", g.Name,
		g.Time.Local().Format(time.DateTime), state, g.Consistency, cmp.Or(g.Schedule, "-"))
	for _, m := range g.Members {
		plain.Fprintf(t, "volume\t%s@%d, %s\n", m.Volume, m.Number, mebibytes(m.Bytes))
	}
	return t.Flush()
}
