package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/block"
)

func blockHelperCommand() *cobra.Command {
	return &cobra.Command{
		Use:    block.HelperCommand,
		Short:  "Run one operation on the disk of a block volume (internal; started by a holder)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(*cobra.Command, []string) error { return block.RunHelper(os.Stdin, os.Stdout) },
	}
}
