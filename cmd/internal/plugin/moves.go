package plugin

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/replicas"
	"github.com/remora-storage/remora/volume/placement"
)

func moveCommand() *cobra.Command {
	c := &cobra.Command{Use: "move VOLUME --from NODE --to NODE[:DISK]", Short: "Move one replica of a volume to another node or disk",
		Long: `Move one replica of a volume to another node or disk, while the volume is in use (docs/operate/placement.md). The old
replica leaves only after the new one is complete. DISK is the path of one of the node's disks.`,
		Example: "  kubectl remora move -n shop data-db-0 --from n2 --to n4 --wait 1h\n" +
			"  kubectl remora move -n shop data-db-0 --from n3 --to n3:/mnt/nvme1"}
	var m v1alpha1.Move
	c.Flags().StringVar(&m.From, "from", "", "the `NODE` that has the replica")
	c.Flags().StringVar(&m.To, "to", "", "the target, as `NODE[:DISK]`")
	wait := c.Flags().Duration("wait", 0, "how long to wait for the move to finish; fail if it has not")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if m.To, m.Disk, _ = strings.Cut(m.To, ":"); m.From == "" || m.To == "" {
			return errors.New("both --from and --to need a node; usage: " + c.UseLine())
		}
		return replicas.Move(ctx, in, args[0], m, *wait)
	})
}

func rebalanceCommand() *cobra.Command {
	c := &cobra.Command{Use: "rebalance", Args: cobra.NoArgs, Short: "Show or make the moves that rebalance the replicas",
		Long: `Show or make the moves that restore zone spread, selectors and tags, and that balance the disks, in all
namespaces (docs/operate/placement.md). The controller makes the moves of its own policy without this command.`,
		Example: "  kubectl remora rebalance --dry-run\n  kubectl remora rebalance --policy even"}
	var policy placement.Policy
	c.Flags().Var(&policy, "policy", "pressure or even (default: the controller's, or pressure if that is off)")
	dryRun := c.Flags().Bool("dry-run", false, "only print the moves, and the usage of the disks before and after them")
	wait := c.Flags().Duration("timeout", 24*time.Hour, "how long to wait for each move")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if policy == placement.Off {
			return errors.New("--policy off moves nothing; allowed: pressure and even")
		}
		if *dryRun {
			return replicas.PrintPlan(ctx, in, policy)
		}
		return replicas.Rebalance(ctx, in, policy, *wait)
	})
}
