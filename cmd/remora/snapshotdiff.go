package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/tiering/browse"
	"github.com/remora-storage/remora/tiering/change"
)

// browseMemory is the cache size for snapshot metadata. It is enough for about a million files.
const browseMemory = 512 << 20

func snapshotDiffCommand() *cobra.Command {
	var from groupFlags
	cmd := snapshotcli.DiffCommand("remora")
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return snapshotcli.RunDiff(cmd, args, from.diff) }
	from.flags(cmd, dirUsage)
	from.namespaceFlag(cmd)
	return progress.Wrap(cmd, "comparing the snapshots")
}

func (g *groupFlags) diff(ctx context.Context, volume, older, newer string, report func(change.Change) error) error {
	b, err := g.browser(ctx, g.qualify(volume))
	if err != nil {
		return err
	}
	return b.Compare(ctx, older, newer, report)
}

func (o *sourceFlags) browser(ctx context.Context, volume string) (*browse.Browser, error) {
	if _, _, err := parseSnapshot(volume); err != nil {
		return nil, err
	}
	source, err := o.source(ctx, volume)
	return browse.New(browse.Config{Catalogue: source, PageBytes: browseMemory}), err
}
