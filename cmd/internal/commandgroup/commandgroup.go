// Package commandgroup divides the command list of --help into commands for users and commands that
// manifests run, and points to that help after a usage error.
package commandgroup

import (
	"fmt"

	"github.com/spf13/cobra"
)

// The headings of the two groups. e2e/interface finds the groups by the prefix "Commands ".
const (
	UserTitle      = "Commands for users:"
	ComponentTitle = "Commands that manifests run (not for interactive use):"
)

// Add adds the commands to root in two groups. The help command is listed with the user commands.
func Add(root *cobra.Command, user, component []*cobra.Command) {
	add := func(id, title string, commands []*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: id, Title: title})
		for _, c := range commands {
			c.GroupID = id
			root.AddCommand(c)
		}
	}
	add("user", UserTitle, user)
	add("component", ComponentTitle, component)
	root.SetHelpCommandGroupID("user")
}

// FlagError adds a pointer to --help to a flag parsing error.
func FlagError(cmd *cobra.Command, err error) error {
	return fmt.Errorf("%w; see %s --help for usage", err, cmd.CommandPath())
}
