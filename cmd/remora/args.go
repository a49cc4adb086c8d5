package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

// noArgs rejects all positional arguments.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("%s takes no arguments, but got %q; see %s --help for its flags",
			cmd.Name(), args[0], cmd.CommandPath())
	}
	return nil
}

// oneName requires exactly one argument. what is the kind of object that the argument names, and
// example is shown in the error.
func oneName(what, example string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 || args[0] == "" {
			return fmt.Errorf("%s needs the name of one %s, as `remora status` prints it: %s %s",
				cmd.Name(), what, cmd.CommandPath(), example)
		}
		return nil
	}
}

// oneDirectory requires exactly one argument: a replica's directory, or a directory that contains
// replicas.
func oneDirectory(cmd *cobra.Command, args []string) error {
	if len(args) != 1 || args[0] == "" {
		return fmt.Errorf("%s needs one directory that contains replicas: %s ./.remora-dev", cmd.Name(), cmd.CommandPath())
	}
	return nil
}
