package main

import (
	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/warm"
	"github.com/remora-storage/remora/internal/dev"
)

func warmCommand() *cobra.Command {
	cmd := warm.Command("remora")
	dir := cmd.Flags().String("dir", defaultDir, runningDirUsage)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		pod, volume, err := dev.FindVolume(cmd.Context(), *dir, args[0])
		if err != nil {
			return err
		}
		r := warm.Request{Pod: pod, Volume: volume, Path: append(args, "")[1]}
		return warm.Run(cmd.Context(), dev.Sidecars{Dir: *dir}, r, cmd.OutOrStdout())
	}
	return cmd
}
