package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/dev"
)

func snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Make snapshots of volumes in a bucket, list and delete them",
		Args:  none,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(snapshotCreateCommand(), snapshotListCommand(), snapshotShowCommand(), snapshotDeleteCommand())
	return cmd
}

func snapshotCreateCommand() *cobra.Command {
	var dir string
	var full bool
	cmd := &cobra.Command{
		Use:   "create VOLUME",
		Short: "Store a snapshot of a volume in the bucket",
		Long: `Store a snapshot of a volume in the bucket.

It has all that programs had written when the command began, as after a power cut: a database starts on it as it does then. Programs go on
meanwhile. What an earlier snapshot has is not sent again. Ctrl-C ends it, and the next one goes on from there.
If the class has snapshots.keep, older snapshots are deleted once this one is stored.`,
		Example: "  remora snapshot create data-db-0\n  remora restore data-db-0@1 --to data-copy-0",
		Args:    one("volume", "data-db-0"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := dev.CreateSnapshot(cmd.Context(), dir, args[0], full)
			if cmd.Context().Err() != nil {
				return fmt.Errorf("snapshot of %s: it was broken off; the next one goes on from there", args[0])
			}
			if err != nil {
				return fmt.Errorf("snapshot of %s: %w", args[0], err)
			}
			if s.Warning != "" {
				cmd.PrintErrln("warning:", s.Warning)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s@%d: %s, %s sent\n", args[0], s.Number, mebibytes(s.Bytes), mebibytes(s.Sent))
			for _, n := range s.Deleted {
				fmt.Fprintf(cmd.OutOrStdout(), "%s@%d is deleted, by snapshots.keep of the class\n", args[0], n)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, "the `DIR` of the running remora dev")
	cmd.Flags().BoolVar(&full, "full", false, "send everything, and build on nothing that the bucket has")
	return cmd
}

func mebibytes(n int64) string {
	if n >= 100<<30 {
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
