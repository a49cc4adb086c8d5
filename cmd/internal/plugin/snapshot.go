package plugin

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/snapshots"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
	"github.com/remora-storage/remora/tiering/change"
)

func snapshotCommand() *cobra.Command {
	return snapshotcli.Tree(snapshotCreateCommand(), snapshotListCommand(), snapshotShowCommand(), snapshotDiffCommand(),
		snapshotDeleteCommand(), restoreCommand(), snapshotRevertCommand(), snapshotCoverageCommand(), snapshotMoveCommand())
}

// connection is the cluster that a command of package snapshotcli works on.
type connection struct{ *admin.Cluster }

// addTo makes a command connect to the cluster before it runs.
func (in *connection) addTo(c *cobra.Command) *cobra.Command {
	run := c.RunE
	return inCluster(c, func(_ context.Context, cluster *admin.Cluster, args []string) error {
		in.Cluster = cluster
		return run(c, args)
	})
}

func snapshotCreateCommand() *cobra.Command {
	var in connection
	var wait time.Duration
	help := snapshotcli.Help{
		Long: `Snapshot one or more volumes at the same point in time, and upload the snapshots to the bucket of
the volumes' class (docs/backup/snapshots.md).

With -l or --volume, the argument is the snapshot's name. Otherwise it is a Volume or a claim.

To restore the snapshot to a new volume, run "kubectl remora restore", or annotate the pod with
VOLUME.remora.dev/from: "@NAME".`,
		Example: `  kubectl remora snapshot create data-db-0 -n shop --name before-upgrade
  kubectl remora snapshot create monday -n shop -l app=db --before 'psql -c CHECKPOINT'`,
	}
	c := snapshotcli.CreateCommand(help, func(c *cobra.Command, r snapshotcli.CreateRequest) error {
		if r.NoWait && c.Flags().Changed("wait") && wait != 0 {
			return fmt.Errorf("--wait %v contradicts --no-wait; use only one of them", wait)
		} else if r.NoWait {
			wait = 0
		}
		if r.Group == nil {
			return snapshots.SnapshotVolume(c.Context(), in.Cluster, r.Volume, r.Name, r.Full, wait)
		}
		return snapshots.CreateSnapshot(c.Context(), in.Cluster, r.Name, *r.Group, wait)
	})
	c.Flags().DurationVar(&wait, "wait", time.Hour,
		"how long to wait for the upload to finish; with 0 or --no-wait, exit before the snapshot is taken")
	return progress.Wrap(in.addTo(c), "requesting the snapshot")
}

func snapshotListCommand() *cobra.Command {
	var in connection
	var all, deleted bool
	help := snapshotcli.Help{
		Long: `List the snapshots of a namespace, or those of a volume.

If the namespace was deleted, the controller reads its snapshots from the buckets. That needs an
administrator's permissions.`,
		Example: `  kubectl remora snapshot list -n shop
  kubectl remora snapshot list data-db-0 -n shop -o json
  kubectl remora snapshot list --deleted-namespaces`,
	}
	c := snapshotcli.ListCommand(help, func(c *cobra.Command, volume string, asJSON bool) error {
		if deleted {
			return snapshots.OrphanedSnapshots(c.Context(), in.Cluster, volume, asJSON)
		} else if all {
			in.Namespace = ""
		}
		return snapshots.Snapshots(c.Context(), in.Cluster, volume, asJSON)
	})
	c.Flags().BoolVarP(&all, "all-namespaces", "A", false, "list snapshots in all namespaces")
	c.Flags().BoolVar(&deleted, "deleted-namespaces", false, "list the snapshots that deleted namespaces have left in the buckets")
	in.addTo(c).MarkFlagsMutuallyExclusive("deleted-namespaces", "namespace")
	return c
}

func snapshotCoverageCommand() *cobra.Command {
	c := &cobra.Command{Use: "coverage", Args: cobra.NoArgs, Short: "List the volumes whose snapshot is missing, overdue or corrupt",
		Long: `List the volumes whose newest snapshot is missing, overdue or known to be corrupt, with the reason
(docs/backup/snapshots.md#schedules). It covers all namespaces, unless you name one. Volumes that have no data
of their own, such as claims that were never mounted and standbys, are not counted.`,
		Example: "  kubectl remora snapshot coverage\n  kubectl remora snapshot coverage -n shop --all -o json"}
	everywhere := c.Flags().BoolP("all-namespaces", "A", false, "check all namespaces, which is the default without -n")
	all := c.Flags().Bool("all", false, "also list the volumes whose snapshots are current")
	exitCode := c.Flags().Bool("exit-code", false, "exit with 1 unless every volume has a current snapshot")
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		}
		if *everywhere || !c.Flags().Changed("namespace") {
			in.Namespace = ""
		}
		uncovered, err := in.Coverage(ctx, *all, *output == "json")
		if err == nil && *exitCode && uncovered > 0 {
			return fmt.Errorf("%d volume(s) have no current snapshot", uncovered)
		}
		return err
	})
	defaultsToAllNamespaces(c)
	return c
}

func snapshotMoveCommand() *cobra.Command {
	c := &cobra.Command{Use: "move [CLASS...]", Args: cobra.ArbitraryArgs,
		Short: "Follow the copy of snapshots and cold data to a class's new bucket",
		Long: `Wait until VolumeClasses have moved to the bucket in their spec.bucket (docs/backup/bucket-move.md). Without
arguments, it covers all classes.

After a change of spec.bucket.url, the controller copies the snapshots, the shipped log and the cold data to the
new bucket, verifies them, and then switches the class. This command shows the progress, and exits with 0 once
the classes no longer need their previous buckets. It fails if a move keeps failing. Interrupting it does not
stop the move.`,
		Example: "  kubectl remora snapshot move\n  kubectl remora snapshot move replicated --wait 10m"}
	wait := c.Flags().Duration("wait", 24*time.Hour, "how long to wait; with 0, only report whether the classes have moved")
	inCluster(c, func(ctx context.Context, in *admin.Cluster, classes []string) error {
		return in.AwaitBucketMove(ctx, classes, *wait)
	})
	return progress.Wrap(clusterScoped(c), "moving")
}

func snapshotShowCommand() *cobra.Command {
	var in connection
	help := snapshotcli.Help{Example: "  kubectl remora snapshot show monday -n shop\n  kubectl remora snapshot show data-db-0@1 -o json"}
	return in.addTo(snapshotcli.ShowCommand(help, func(c *cobra.Command, snapshot string, asJSON bool) error {
		return snapshots.ShowSnapshot(c.Context(), in.Cluster, snapshot, asJSON)
	}))
}

func snapshotDiffCommand() *cobra.Command {
	c := snapshotcli.DiffCommand("kubectl remora")
	c.Long += "\n\nA running pod must use the Volume or claim, and you need permission to port-forward to that pod.\n" +
		"For a volume that is shared across nodes or mounted remotely, or a pod with hostNetwork, use\n" +
		"\"remora snapshot diff\" instead."
	inCluster(c, func(_ context.Context, in *admin.Cluster, args []string) error {
		return snapshotcli.RunDiff(c, args, func(ctx context.Context, volume, older, newer string, report func(change.Change) error) error {
			return snapshots.DiffSnapshots(ctx, in, volume, older, newer, report)
		})
	})
	return progress.Wrap(c, "comparing the snapshots")
}

func snapshotDeleteCommand() *cobra.Command {
	var in connection
	help := snapshotcli.Help{
		Long: `Delete a snapshot from the bucket. This cannot be undone. A snapshot of several volumes can only be
deleted as a whole, by its NAME.

An administrator can also delete the snapshots of a deleted namespace, by NAME or with --all. If
another cluster uses the same bucket and has a namespace of that name, these are its snapshots too.`,
		Example: `  kubectl remora snapshot delete monday -n shop
  kubectl remora snapshot delete data-db-0@1 -n shop
  kubectl remora snapshot delete --all -n former-shop`,
	}
	c := snapshotcli.DeleteCommand(help, func(c *cobra.Command, snapshot string) error {
		return snapshots.DeleteSnapshot(c.Context(), in.Cluster, snapshot)
	})
	all := c.Flags().Bool("all", false, "delete all snapshots of the deleted namespace that -n names")
	checkOne, deleteOne := c.Args, c.RunE
	c.Args = func(c *cobra.Command, args []string) error {
		if !*all {
			return checkOne(c, args)
		} else if len(args) > 0 || !c.Flags().Changed("namespace") {
			return fmt.Errorf("--all needs the deleted namespace, and no snapshot: %s --all -n former-shop", c.CommandPath())
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if *all {
			return snapshots.DeleteOrphanedSnapshots(c.Context(), in.Cluster)
		}
		return deleteOne(c, args)
	}
	return progress.Wrap(in.addTo(c), "deleting")
}

func restoreCommand() *cobra.Command {
	var in connection
	var r snapshots.RestoreRequest
	help := snapshotcli.Help{
		Long: `Create a PersistentVolumeClaim that is restored from a snapshot of a Volume or claim
(docs/backup/restore-and-clone.md). Without @, or with @latest, the newest state in the bucket is restored.

The data is restored when the first pod mounts the new claim. An existing claim is never
changed.`,
		Example: `  kubectl remora restore data-db-0@monday --to data-copy-0 -n shop
  kubectl remora restore data-db-0 --at -10m --to data-past-0
  kubectl remora restore data-db-0@1 --to data-db-0 --size 20Gi --storage-class remora
  kubectl remora restore data-db-0@monday --to data-db-0 -n recreated-shop --inherit`,
	}
	c := snapshotcli.RestoreCommand(help, func(c *cobra.Command, request snapshotcli.RestoreRequest) error {
		if r.From, r.To = request.From, request.To; request.At != nil {
			volume, _, _ := strings.Cut(r.From, "@")
			r.From = volume + "@" + request.At.UTC().Format(time.RFC3339Nano)
		}
		return snapshots.Restore(c.Context(), in.Cluster, r)
	})
	c.Flags().StringVar(&r.Size, "size", "", "`SIZE` of the new claim, such as 20Gi (default: that of the source)")
	c.Flags().StringVar(&r.StorageClass, "storage-class", "",
		"`NAME` of a StorageClass that uses the snapshot's bucket (default: that of the source claim)")
	c.Flags().BoolVar(&r.Inherit, "inherit", false,
		"let the namespace use the snapshots of earlier namespaces with its name, also of other clusters (administrators only)")
	return progress.Wrap(in.addTo(c), "creating the claim")
}
