package plugin

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/snapshots"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/cmd/internal/snapshotcli"
)

func snapshotRevertCommand() *cobra.Command {
	var r snapshots.RevertRequest
	var at string
	var cancel bool
	c := &cobra.Command{
		Use:   "revert (VOLUME@SNAPSHOT | SNAPSHOT | VOLUME... --at TIME)",
		Short: "Revert volumes in place to a snapshot or a point in time",
		Long: `Revert a volume, or all volumes of a snapshot, in place (docs/backup/restore-and-clone.md#revert-in-place). The claims stay bound.

The revert begins when the pods that use the volumes have ended, and new pods wait until it is complete.
Remora first stores the current data as a snapshot named before-revert-TIME-SUFFIX. To undo the
revert, revert to that snapshot.`,
		Example: `  kubectl remora snapshot revert data-db-0@monday --restart -n shop
  kubectl remora snapshot revert monday --restart
  kubectl remora snapshot revert data-db-0 --at -10m --restart
  kubectl remora snapshot revert data-db-0 --cancel`,
	}
	c.Args = func(c *cobra.Command, args []string) (err error) {
		switch r.Targets = args; {
		case len(args) == 0 || len(args) > 1 && at == "":
			return snapshotcli.OneSnapshot("data-db-0@monday")(c, args)
		case cancel && (at != "" || r.Restart):
			return errors.New("--cancel contradicts --at and --restart; use only one of them")
		case (cancel || at != "") && strings.Contains(strings.Join(args, ""), "@"):
			return errors.New("--at and --cancel take volumes without @SNAPSHOT; fix: use, for example, data-db-0")
		case r.Restart && r.Wait <= 0:
			return errors.New("--restart must wait until the request is accepted; fix: remove --wait")
		case c.Flags().Changed("at"):
			r.At, err = snapshotcli.ParsePointInTime(at, time.Now())
		}
		return err
	}
	inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if cancel {
			return snapshots.CancelRevert(ctx, in, args[0])
		}
		return snapshots.Revert(ctx, in, r)
	})
	c.Flags().StringVar(&at, "at", "", "revert to this `TIME`, such as 2026-03-01T14:05:00Z or -10m; the class needs ship")
	c.Flags().BoolVar(&r.Restart, "restart", false, "delete the pods that use the volumes, so that the revert can begin")
	c.Flags().BoolVar(&cancel, "cancel", false, "cancel the revert of VOLUME, unless it has begun to change data")
	c.Flags().DurationVar(&r.Wait, "wait", time.Hour, "how long to wait for the revert; with 0, only request it")
	return progress.Wrap(c, "reverting")
}
