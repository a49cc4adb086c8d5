package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/admin/classes"
)

func classCommand() *cobra.Command {
	c := &cobra.Command{Use: "class", Short: "Manage VolumeClasses", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	c.AddCommand(allowBlockCommand())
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
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, args []string) error {
		switch {
		case *existing && len(args) == 0:
			return classes.AllowExistingBlock(ctx, in)
		case *existing || len(args) < 2:
			return errors.New("expected a class and its namespaces, or only --existing; usage: " + c.UseLine())
		}
		return classes.AllowBlock(ctx, in, args[0], args[1:])
	})
}
