package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/groupflags"
)

func snapshotCommand() *cobra.Command {
	c := &cobra.Command{Use: "snapshot", Short: "Create, list and delete volume snapshots",
		Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	c.AddCommand(snapshotCreateCommand(), snapshotListCommand(), snapshotDeleteCommand())
	return c
}

func snapshotCreateCommand() *cobra.Command {
	c := &cobra.Command{Use: "create NAME", Short: "Snapshot one or more volumes at the same point in time",
		Long: `Snapshot one or more volumes at the same point in time, and upload the snapshots to the bucket of
the volumes' class (docs/snapshots.md).

To restore the snapshot to a new volume, annotate the pod with VOLUME.remora.dev/from: "@NAME".`,
		Example: "  kubectl remora snapshot create monday -n shop -l app=db --before 'psql -c CHECKPOINT'"}
	flags := groupflags.Add(c)
	wait := c.Flags().Duration("wait", time.Hour, "how long to wait for the upload to finish; 0 does not wait")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		s, err := flags.Spec(args[0])
		if err != nil {
			return err
		}
		return in.CreateSnapshot(ctx, args[0], s, *wait)
	})
}

func snapshotListCommand() *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List snapshots with their volumes", Args: cobra.NoArgs,
		Example: "  kubectl remora snapshot list -n shop"}
	all := c.Flags().BoolP("all-namespaces", "A", false, "list snapshots in all namespaces")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if *all {
			in.Namespace = ""
		}
		return in.Snapshots(ctx)
	})
}

func snapshotDeleteCommand() *cobra.Command {
	c := &cobra.Command{Use: "delete NAME", Short: "Delete a snapshot from the bucket; this cannot be undone",
		Example: "  kubectl remora snapshot delete monday -n shop"}
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		return in.DeleteSnapshot(ctx, args[0])
	})
}
