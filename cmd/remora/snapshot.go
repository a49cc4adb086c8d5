package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/dev"
)

func snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Make snapshots of volumes in a bucket, list, compare and delete them",
		Args:  none,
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
		Short: "Take a snapshot of a volume, and store it in the bucket",
		Long: `Take a snapshot of a volume, and store it in the bucket.

It is the volume at this moment, as after a power cut: a database starts on it as it does then. Programs go on
meanwhile. The snapshot waits on the node's disk until the bucket has it, also after Ctrl-C or a crash; up to
four can wait. What an earlier snapshot has is not sent again. If the class has snapshots.keep, older snapshots
are deleted once this one is stored.`,
		Example: "  remora snapshot create data-db-0\n  remora snapshot create data-db-0 --name before-upgrade --no-wait",
		Args:    one("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkNoGroup(cmd.Context(), dir, args[0], name); err != nil {
				return err
			}
			of := dev.Snapshots{Dir: dir, Volume: args[0]}
			s, err := of.Take(cmd.Context(), name, full)
			if err == nil && noWait {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s@%s is taken, and waits for its upload\n", args[0], s.Name)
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
	f.StringVar(&dir, "dir", defaultDir, "the `DIR` of the running remora dev")
	f.StringVar(&name, "name", "", "its `NAME`, of a-z, 0-9, '.' and '-'; default: the time in UTC")
	f.BoolVar(&full, "full", false, "send everything, and build on nothing that the bucket has")
	f.BoolVar(&noWait, "no-wait", false, "end when it is on the node's disk, and do not wait for the bucket")
	return cmd
}

func awaitUpload(cmd *cobra.Command, of dev.Snapshots, name string) error {
	s, err := of.Wait(cmd.Context(), name)
	if cmd.Context().Err() != nil {
		return fmt.Errorf("%s is taken, and its upload goes on; to give it up: remora snapshot delete %s@%[1]s",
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
		fmt.Fprintf(out, "%s@%d is deleted, by snapshots.keep of the class\n", of.Volume, n)
	}
	return err
}

func mebibytes(n int64) string {
	if n >= 100<<30 {
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
