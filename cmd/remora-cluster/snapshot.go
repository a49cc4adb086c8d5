package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/groupflags"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/webhook/spec"
)

func snapshotCommand() *cobra.Command {
	c := &cobra.Command{Use: "snapshot", Short: "Create, list, compare, restore and delete volume snapshots",
		Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	c.AddCommand(snapshotCreateCommand(), snapshotListCommand(), snapshotShowCommand(), snapshotDiffCommand(),
		snapshotDeleteCommand(), restoreCommand())
	return c
}

func snapshotCreateCommand() *cobra.Command {
	c := &cobra.Command{Use: "create (VOLUME [--name NAME] | NAME -l LABELS | NAME --volume VOLUMES)",
		Short: "Snapshot one or more volumes at the same point in time",
		Long: `Snapshot one or more volumes at the same point in time, and upload the snapshots to the bucket of
the volumes' class (docs/snapshots.md).

With -l or --volume, the argument is the snapshot's name. Otherwise it is a Volume or a claim.

To restore the snapshot to a new volume, run "kubectl remora restore", or annotate the pod with
VOLUME.remora.dev/from: "@NAME".`,
		Example: `  kubectl remora snapshot create data-db-0 -n shop --name before-upgrade
  kubectl remora snapshot create monday -n shop -l app=db --before 'psql -c CHECKPOINT'`}
	flags := groupflags.Add(c)
	name := c.Flags().String("name", "", "`NAME` of the snapshot of VOLUME (default: VOLUME and the current time in UTC)")
	wait := c.Flags().Duration("wait", time.Hour, "how long to wait for the upload to finish; 0 does not wait")
	noWait := c.Flags().Bool("no-wait", false, "exit once the snapshot is requested, before it is taken; same as --wait 0")
	inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if *noWait && c.Flags().Changed("wait") && *wait != 0 {
			return fmt.Errorf("--wait %v contradicts --no-wait; use only one of them", *wait)
		} else if *noWait {
			*wait = 0
		}
		if isGroup, err := groupflags.IsGroup(c, args[0]); err != nil {
			return err
		} else if !isGroup {
			return in.SnapshotVolume(ctx, args[0], *name, *wait)
		}
		s, err := flags.Spec(args[0])
		if err != nil {
			return err
		}
		return in.CreateSnapshot(ctx, args[0], s, *wait)
	})
	return progress.Wrap(c, "requesting the snapshot")
}

func snapshotListCommand() *cobra.Command {
	c := &cobra.Command{Use: "list [VOLUME]", Short: "List all snapshots, or those of a Volume or claim",
		Args:    cobra.MaximumNArgs(1),
		Example: "  kubectl remora snapshot list -n shop\n  kubectl remora snapshot list data-db-0 -n shop -o json"}
	all := c.Flags().BoolP("all-namespaces", "A", false, "list snapshots in all namespaces")
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		}
		if *all {
			in.Namespace = ""
		}
		return in.Snapshots(ctx, append(args, "")[0], *output == "json")
	})
}

func snapshotShowCommand() *cobra.Command {
	c := &cobra.Command{Use: "show (NAME | VOLUME@NAME | VOLUME@N)", Short: "Show the details of a snapshot",
		Example: "  kubectl remora snapshot show monday -n shop\n  kubectl remora snapshot show data-db-0@1 -o json"}
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		}
		return in.ShowSnapshot(ctx, args[0], *output == "json")
	})
}

func snapshotDiffCommand() *cobra.Command {
	c := snapshotcli.DiffCommand("kubectl remora")
	c.Long += "\n\nA running pod must use the Volume or claim, and you need permission to port-forward to that pod."
	inCluster(c, func(_ context.Context, in *admin.Cluster, args []string) error {
		return snapshotcli.RunDiff(c, args, in.DiffSnapshots)
	})
	return progress.Wrap(c, "comparing the snapshots")
}

func snapshotDeleteCommand() *cobra.Command {
	c := &cobra.Command{Use: "delete (NAME | VOLUME@NAME | VOLUME@N)",
		Short: "Delete a snapshot from the bucket; this cannot be undone",
		Long: `Delete a snapshot from the bucket. This cannot be undone. A snapshot of several volumes can only be
deleted as a whole, by its NAME.`,
		Example: "  kubectl remora snapshot delete monday -n shop\n  kubectl remora snapshot delete data-db-0@1 -n shop"}
	inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		return in.DeleteSnapshot(ctx, args[0])
	})
	return progress.Wrap(c, "deleting")
}

func restoreCommand() *cobra.Command {
	c := &cobra.Command{Use: "restore VOLUME[@NAME | @N] --to NEW",
		Short: "Restore a snapshot or a point in time to a new PersistentVolumeClaim",
		Long: `Create a PersistentVolumeClaim that is restored from a snapshot of a Volume or claim
(docs/restore-and-clone.md). Without @, or with @latest, the newest state in the bucket is restored.

The data is restored when the first pod mounts the new claim, so keep the snapshot until then. An
existing claim is never changed.`,
		Example: `  kubectl remora restore data-db-0@monday --to data-copy-0 -n shop
  kubectl remora restore data-db-0 --at -10m --to data-past-0
  kubectl remora restore data-db-0@1 --to data-db-0 --size 20Gi --storage-class remora`}
	var r admin.RestoreRequest
	c.Flags().StringVar(&r.To, "to", "", "`NAME` of the new claim, such as data-copy-0")
	c.Flags().StringVar(&r.Size, "size", "", "`SIZE` of the new claim, such as 20Gi (default: that of the source)")
	c.Flags().StringVar(&r.StorageClass, "storage-class", "",
		"`NAME` of a StorageClass that uses the snapshot's bucket (default: that of the source claim)")
	at := c.Flags().String("at", "", snapshotcli.AtUsage)
	inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if r.From = args[0]; c.Flags().Changed("at") {
			volume, which, hasAt := strings.Cut(r.From, "@")
			if hasAt && which != spec.Latest {
				return fmt.Errorf("--at and @%s both select what to restore; use only one of them", which)
			}
			t, err := snapshotcli.ParsePointInTime(*at, time.Now())
			if err != nil {
				return err
			}
			r.From = volume + "@" + t.UTC().Format(time.RFC3339Nano)
		}
		return in.Restore(ctx, r)
	})
	return progress.Wrap(c, "creating the claim")
}
