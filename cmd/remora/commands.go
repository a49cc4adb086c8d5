package main

import (
	"github.com/spf13/cobra"
)

// userCommands returns the subcommands that people run.
func userCommands() []*cobra.Command {
	top, trace, ui := observeCommands()
	return []*cobra.Command{
		injectCommand(),
		devCommand(),
		statusCommand(),
		top,
		trace,
		ui,
		doctorCommand(),
		verifyCommand(),
		warmCommand(),
		snapshotCommand(),
		restoreCommand(),
		standbyCommand(),
		bucketCommand(),
		keyCommand(),
		checkCommand(),
		dumpCommand(),
		versionCommand(),
	}
}

// componentCommands returns the subcommands that manifests and other Remora processes run.
func componentCommands() []*cobra.Command {
	return []*cobra.Command{
		webhookCommand(),
		sidecarCommand(),
		nodeCommand(),
		keeperCommand(),
		controllerCommand(),
		holdCommand(),
		askKernelCommand(),
		transferCommand(),
		blockHelperCommand(),
	}
}
