package main

import (
	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

func doctorCommand() *cobra.Command {
	var dir, output, kubeconfig string
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Say what would stop Remora on this machine, or in a cluster, and what mends it",
		Long: "Look for what would stop Remora, and say what mends each. Without --kubeconfig: on this machine, for remora dev. With it: in that cluster.\n" +
			"Nothing is changed. The exit status is 1 if something stops Remora.",
		Example: "  remora doctor\n  remora doctor --dir /srv/remora -o json\n  remora doctor --kubeconfig ~/.kube/config",
		Args:    none,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("kubeconfig") {
				return becomeCluster([]string{"doctor", "--kubeconfig", kubeconfig, "--output", output})
			}
			if err := doctor.CheckFormat(output); err != nil {
				return err
			}
			return doctor.Report(cmd.OutOrStdout(), output, doctor.Machine(dir))
		},
	}
	c.Flags().StringVar(&dir, "dir", defaultDir, "the `DIR` of remora dev")
	c.Flags().StringVarP(&output, "output", "o", "text", "output `FORMAT`: text or json")
	c.Flags().StringVar(&kubeconfig, "kubeconfig", "", "look at the cluster of this `FILE`")
	return c
}
