package plugin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/migration"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/quantity"
)

func migrateCommand() *cobra.Command {
	var r migration.Request
	var size, source string
	var cancel bool
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "migrate CLAIM (--to CLASS | --cancel | --rollback PV)",
		Short: "Move an unused claim to another StorageClass, and keep its name",
		Long: `Move a PersistentVolumeClaim to another StorageClass, from or to Remora (docs/use/migrating.md).

Stop the pods that use the claim first. The command copies the data to a new volume, compares the two,
and recreates the claim under its name. No pod can start on the claim meanwhile. The source is mounted
read-only, and its PersistentVolume is retained until you delete it.

If the command is interrupted, run it again to continue, or with --cancel to use the claim as it was.`,
		Example: `  kubectl remora migrate -n shop data-db-0 --to remora
  kubectl remora migrate -n shop data-db-0 --cancel
  kubectl remora migrate -n shop data-db-0 --rollback local-pv-7`,
	}
	c.PreRunE = func(*cobra.Command, []string) (err error) {
		switch {
		case r.Class == "" && source == "" && !cancel:
			return errors.New("the target is missing; fix: add, for example, --to remora")
		case timeout <= 0:
			return fmt.Errorf("--timeout %v is not positive; fix: use, for example, 10m", timeout)
		case size == "":
			return nil
		}
		if r.Size, err = quantity.Parse(size); err != nil || r.Size.Sign() <= 0 {
			return fmt.Errorf("invalid --size %q; allowed: a positive quantity, such as 20Gi", size)
		}
		return nil
	}
	inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		switch m := in.Migration(args[0], timeout); {
		case cancel:
			return m.Cancel(ctx)
		case source != "":
			return m.Rollback(ctx, source)
		default:
			return m.Run(ctx, r)
		}
	})
	f := c.Flags()
	f.StringVar(&r.Class, "to", "", "StorageClass `CLASS` of the new volume")
	f.StringVar(&size, "size", "", "`SIZE` of the new volume, at least the claim's request (default: the capacity of the claim)")
	f.StringVar(&r.Node, "node", "", "copy on this `NODE`, whatever its taints (default: the scheduler chooses)")
	f.StringVar(&r.Image, "image", "", "Remora `IMAGE` of the pods that copy and compare (default: that of the node plugin)")
	f.BoolVar(&cancel, "cancel", false, "end an unfinished migration, and give the claim its source back")
	f.StringVar(&source, "rollback", "", "undo a finished migration: bind the claim to its retained source `PV`, which lacks all later writes")
	f.DurationVar(&timeout, "timeout", 10*time.Minute, "how long to wait for each step; a running copy or comparison has no limit")
	for _, flag := range []string{"to", "size", "node", "image"} {
		c.MarkFlagsMutuallyExclusive("cancel", "rollback", flag)
	}
	return progress.Wrap(c, "migrating")
}
