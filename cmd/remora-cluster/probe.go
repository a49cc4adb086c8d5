package main

import (
	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/selftest"
	"github.com/remora-storage/remora/cmd/internal/selftest/probe"
)

// selftestProbeCommand returns the command that the pods of a self-test run.
func selftestProbeCommand() *cobra.Command {
	return &cobra.Command{Use: selftest.ProbeCommand, Args: cobra.NoArgs, Hidden: true,
		Short: "Measure a pod's volume and links for kubectl remora selftest",
		RunE:  func(c *cobra.Command, _ []string) error { return probe.Run(c.Context(), selftest.ProbeDir) }}
}
