package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/sidecar/session"
)

const askKernel = "ask-kernel"

// askKernelCommand returns the hidden helper command that a sidecar starts so that the helper, not
// the sidecar, blocks while the kernel writes back cached data.
func askKernelCommand() *cobra.Command {
	return &cobra.Command{
		Use:    askKernel,
		Short:  "Wait for kernel writeback on behalf of a sidecar (internal)",
		Hidden: true,
		Args:   noArgs,
		RunE:   func(*cobra.Command, []string) error { return session.Ask(os.Stdin, os.Stdout) },
	}
}
