package main

import (
	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/cluster/node/host"
)

func jailCommand() *cobra.Command {
	return &cobra.Command{
		Use:                host.JailCommand,
		Short:              "Run a program without privileges in another root directory (internal; started by the node plugin)",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE:               func(_ *cobra.Command, args []string) error { return host.EnterJail(args) },
	}
}
