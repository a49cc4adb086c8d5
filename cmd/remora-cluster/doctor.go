package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/doctor/cluster"
)

// doctorCommand implements both `kubectl remora doctor` and `remora doctor --kubeconfig`.
func doctorCommand() *cobra.Command {
	c := &cobra.Command{Use: "doctor", Args: cobra.NoArgs,
		Short: "Check the installation, nodes and volumes for problems and suggest fixes"}
	output := c.Flags().StringP("output", "o", "text", "output `FORMAT`: text or json")
	return inCluster(c, func(ctx context.Context, in *admin.Cluster, _ []string) error {
		if err := doctor.CheckFormat(*output); err != nil {
			return err
		}
		all, err := cluster.Check(ctx, in.REST)
		if err != nil {
			return err
		}
		// A single finding means that the API server is unreachable.
		if len(all) > 1 {
			all = append(all, in.Examine(ctx)...)
		}
		return doctor.Report(in.Out, *output, all)
	})
}
