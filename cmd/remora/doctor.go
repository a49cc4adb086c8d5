package main

import (
	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

func doctorCommand() *cobra.Command {
	var dir, output, kubeconfig string
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check this machine or a cluster for problems and suggest fixes",
		Long: `Check for problems that would keep Remora from working, and suggest a fix for each.

By default, the command checks whether this machine can run "remora dev". With --kubeconfig, it
checks that cluster instead. It changes nothing. The exit code is 1 if a finding has the level "stops".`,
		Example: "  remora doctor\n  remora doctor --dir /srv/remora -o json\n  remora doctor --kubeconfig ~/.kube/config",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("kubeconfig") {
				return execCluster([]string{"doctor", "--kubeconfig", kubeconfig, "--output", output})
			}
			if err := doctor.CheckFormat(output); err != nil {
				return err
			}
			return doctor.Report(cmd.OutOrStdout(), output, doctor.Machine(dir))
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "dev directory `DIR` to check")
	c.Flags().StringVarP(&output, "output", "o", "text", "output `FORMAT`: text or json")
	c.Flags().StringVar(&kubeconfig, "kubeconfig", "", "check the cluster of this kubeconfig `FILE`")
	return c
}
