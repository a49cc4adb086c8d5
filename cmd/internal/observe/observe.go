// Package observe has the commands top, trace and ui. `remora` runs them on a remora dev, `kubectl remora` on
// a cluster.
package observe

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/ui"
)

// Sidecars are those of one namespace.
type Sidecars interface {
	ui.Sidecars
	// Put is Get with the other method.
	Put(ctx context.Context, pod, path string) ([]byte, error)
}

// Target is where the commands find sidecars.
type Target interface {
	// Flags gives a command the flags that Open reads.
	Flags(cmd *cobra.Command)
	Open(ctx context.Context) (s Sidecars, namespace string, err error)
}

// Commands makes them. program is what people type before them.
func Commands(program string, t Target) (top, trace, ui *cobra.Command) {
	return topCommand(program, t), traceCommand(program, t), uiCommand(program, t)
}

func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("%s takes no arguments, but got %q; see %s --help for its flags",
			cmd.Name(), args[0], cmd.CommandPath())
	}
	return nil
}
