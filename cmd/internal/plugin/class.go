package plugin

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/classes"
)

func classCommand() *cobra.Command {
	c := &cobra.Command{Use: "class", Short: "Manage VolumeClasses", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	c.AddCommand(applyCommand(), allowBlockCommand())
	return c
}

func allowBlockCommand() *cobra.Command {
	c := &cobra.Command{Use: "allow-block {CLASS NAMESPACE... | --existing}", Args: cobra.ArbitraryArgs,
		Short: "Let namespaces create block-backed volumes and raw devices",
		Long: `Let namespaces create block-backed volumes and raw devices of a class, by adding them to its
spec.blockNamespaces. The node's kernel parses the content of such a volume, which the namespace's
users control, so allow this only for users whom you trust (docs/operate/security.md). A NAMESPACE
that ends in * matches a prefix.`,
		Example: "  kubectl remora class allow-block replicated shop 'ci-*'\n  kubectl remora class allow-block --existing"}
	existing := c.Flags().Bool("existing", false, "allow every namespace that has such a volume, in that volume's class")
	defer defaultsToAllNamespaces(c)
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		switch {
		case *existing && len(args) == 0:
			if !c.Flags().Changed("namespace") {
				in.Namespace = ""
			}
			return classes.AllowExistingBlock(ctx, in)
		case *existing || len(args) < 2:
			return errors.New("expected a class and its namespaces, or only --existing; usage: " + c.UseLine())
		}
		return classes.AllowBlock(ctx, in, args[0], args[1:])
	})
}

func applyCommand() *cobra.Command {
	c := &cobra.Command{Use: "apply CLASS", Short: "Bring the existing volumes of a class in line with it",
		Long: `Bring the existing volumes of a class in line with it, in all namespaces or in the one that -n names.

The command adds missing replicas, gives the class to the volumes whose pods name it, and restarts
the pods whose sidecars have older settings. It takes one step at a time, respects
PodDisruptionBudgets, and stops if a volume or a pod does not become healthy. It removes no replica,
and restarts only the pods of StatefulSets, Deployments, DaemonSets, ReplicaSets and
ReplicationControllers.`,
		Example: "  kubectl remora class apply replicated --dry-run"}
	var cfg classes.ApplyConfig
	c.Flags().BoolVar(&cfg.DryRun, "dry-run", false, "only print the steps")
	c.Flags().DurationVar(&cfg.Timeout, "timeout", 30*time.Minute, "how long to wait for each step")
	defer defaultsToAllNamespaces(c)
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		if cfg.Class = args[0]; !c.Flags().Changed("namespace") {
			in.Namespace = ""
		}
		return classes.Apply(ctx, in, cfg)
	})
}
