package main

import (
	"github.com/spf13/cobra"
)

// commands lists the sub-commands in the order in which a user meets them.
func commands() []*cobra.Command {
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
		snapshotCommand(),
		restoreCommand(),
		bucketCommand(),
		keyCommand(),
		webhookCommand(),
		sidecarCommand(),
		nodeCommand(),
		keeperCommand(),
		controllerCommand(),
		holdCommand(),
		checkCommand(),
		dumpCommand(),
		askKernelCommand(),
		blockHelperCommand(),
		versionCommand(),
	}
}
