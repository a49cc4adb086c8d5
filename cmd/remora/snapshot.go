package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/dev"
)

func snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Create, list, compare and delete volume snapshots",
		Args:  noArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(snapshotCreateCommand(), snapshotListCommand(), snapshotShowCommand(), snapshotDeleteCommand(),
		snapshotDiffCommand())
	cmd.AddCommand(snapshotGroupCommand())
	return cmd
}

func snapshotCreateCommand() *cobra.Command {
	var dir, name string
	var full, noWait bool
	cmd := &cobra.Command{
		Use:   "create VOLUME",
		Short: "Take a snapshot of a volume and upload it to the bucket",
		Long: `Take a snapshot of a volume and upload it to the bucket.

The snapshot is crash-consistent: a database recovers from it as it would after a power loss.
Applications keep running. The snapshot stays on the node's disk until it is uploaded, and the upload
continues after Ctrl-C or a crash. Up to four snapshots can wait for upload.

Uploads are incremental: data that an earlier snapshot contains is not sent again. If the class sets
snapshots.keep, older snapshots are deleted once this one is stored.`,
		Example: "  remora snapshot create data-db-0\n  remora snapshot create data-db-0 --name before-upgrade --no-wait",
		Args:    oneName("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkNoGroup(cmd.Context(), dir, args[0], name); err != nil {
				return err
			}
			of := dev.Snapshots{Dir: dir, Volume: args[0]}
			s, err := of.Take(cmd.Context(), name, full)
			if err == nil && noWait {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s@%s was taken and is waiting for upload\n", args[0], s.Name)
			} else if err == nil {
				err = awaitUpload(cmd, of, s.Name)
			}
			if err != nil {
				return fmt.Errorf("snapshot of %s: %w", args[0], err)
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "dir", defaultDir, runningDirUsage)
	f.StringVar(&name, "name", "", "snapshot `NAME`, using a-z, 0-9, '.' and '-' (default: the current time in UTC)")
	f.BoolVar(&full, "full", false, "upload all data instead of reusing data that is already in the bucket")
	f.BoolVar(&noWait, "no-wait", false, "exit once the snapshot is on the node's disk, without waiting for the upload")
	return cmd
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
	_, err = fmt.Fprintf(out, "%s@%d: %s, %s sent\n", of.Volume, s.Number, mebibytes(s.Bytes), mebibytes(s.Sent))
	for _, n := range s.Deleted {
		fmt.Fprintf(out, "%s@%d is deleted because of the class's snapshots.keep\n", of.Volume, n)
	}
	return err
}

func mebibytes(n int64) string {
	if n >= 100<<30 {
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
