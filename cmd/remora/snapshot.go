package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
)

func snapshotCommand() *cobra.Command {
	return snapshotcli.Tree(snapshotCreateCommand(), snapshotListCommand(), snapshotShowCommand(), snapshotDeleteCommand(),
		snapshotDiffCommand(), restoreCommand(), snapshotGroupCommand())
}

func snapshotCreateCommand() *cobra.Command {
	var g groupFlags
	help := snapshotcli.Help{
		Long: `Take a snapshot of a volume and upload it to the bucket.

The snapshot is crash-consistent: a database recovers from it as it would after a power loss.
Applications keep running. The snapshot stays on the node's disk until it is uploaded, and the upload
continues after Ctrl-C or a crash. Up to four snapshots can wait for upload.

Uploads are incremental: without --full, they reuse data of earlier snapshots. If the class sets
snapshots.keep, older snapshots beyond that number are deleted once this one is stored, unless they
are pinned, scheduled or automatic.

With -l or --volume, the argument names a snapshot group: one snapshot of each selected volume, all
from the same point in time. Only a group can have hooks. Ctrl-C cancels a group, and --no-wait is
not allowed for it.`,
		Example: `  remora snapshot create data-db-0
  remora snapshot create data-db-0 --name before-upgrade --no-wait
  remora snapshot create monday -l app=db --before 'psql -c CHECKPOINT'`,
	}
	cmd := snapshotcli.CreateCommand(help, func(cmd *cobra.Command, r snapshotcli.CreateRequest) error {
		switch {
		case r.Group == nil:
			return createSnapshot(cmd, dev.Snapshots{Dir: g.dir, Volume: g.qualify(r.Volume)}, r.Name, r.Full, r.NoWait)
		case r.NoWait: // this process records a group in the bucket, after the uploads
			return fmt.Errorf("--no-wait is not allowed with -l or --volume in dev mode; remove the flag, "+
				"or snapshot a single volume: remora snapshot create VOLUME --name %s", r.Name)
		}
		return g.createGroup(cmd, r.Name, *r.Group)
	})
	g.namespaceFlag(cmd)
	cmd.Flags().StringVar(&g.dir, "dir", defaultDir, runningDirUsage)
	return progress.Wrap(cmd, "taking the snapshot")
}

func createSnapshot(cmd *cobra.Command, of dev.Snapshots, name string, full, noWait bool) error {
	if err := checkNoGroup(cmd.Context(), of.Dir, of.Volume, name); err != nil {
		return err
	}
	s, err := of.Take(cmd.Context(), name, full)
	if err == nil && noWait {
		_, err = plain.Fprintf(cmd.OutOrStdout(), "%s@%s was taken and is waiting for upload\n", of.Volume, s.Name)
	} else if err == nil {
		progress.From(cmd.Context()).SetPhase("uploading")
		err = awaitUpload(cmd, of, s.Name)
	}
	if err != nil {
		return fmt.Errorf("snapshot of %s: %w", of.Volume, err)
	}
	return nil
}

func awaitUpload(cmd *cobra.Command, of dev.Snapshots, name string) error {
	s, err := of.Wait(cmd.Context(), name)
	if cmd.Context().Err() != nil {
		return fmt.Errorf("%s was taken, and its upload continues; to cancel it: remora snapshot delete %s@%[1]s",
			name, of.Volume)
	} else if err != nil {
		return err
	}
	if s.Warning != "" {
		cmd.PrintErrln("warning:", s.Warning)
	}
	out := cmd.OutOrStdout()
	_, err = plain.Fprintf(out, "%s@%d: %s, %s sent\n", of.Volume, s.Number, mebibytes(s.Bytes), mebibytes(s.Sent))
	for _, n := range s.Deleted {
		plain.Fprintf(out, "%s@%d is deleted because of the class's snapshots.keep\n", of.Volume, n)
	}
	return err
}

func mebibytes(n int64) string {
	if n >= 100<<30 {
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
