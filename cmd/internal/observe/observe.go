// Package observe implements the commands top, trace and ui. `remora` runs them against dev mode,
// and `kubectl remora` against a cluster.
package observe

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/ui"
)

// Sidecars is a client for the sidecars of one namespace.
type Sidecars interface {
	ui.Sidecars
	// Put is like Get, but sends an HTTP PUT.
	Put(ctx context.Context, pod, path string) ([]byte, error)
}

// Target is the environment in which the commands find sidecars: dev mode or a cluster.
type Target interface {
	// Flags registers on cmd the flags that Open reads.
	Flags(cmd *cobra.Command)
	Open(ctx context.Context) (s Sidecars, namespace string, err error)
}

// Commands returns the top, trace and ui commands. program is the command prefix to show in
// examples, such as "kubectl remora".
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

// ClusterTarget is a Target that can also show all namespaces.
type ClusterTarget interface {
	OpenCluster() (ui.Cluster, error)
}

// clusterFlag registers --all-namespaces if the target supports it. open returns nil without that flag.
func clusterFlag(cmd *cobra.Command, t Target, usage string) (open func() (ui.Cluster, error)) {
	cluster, supported := t.(ClusterTarget)
	var all bool
	if supported {
		cmd.Flags().BoolVarP(&all, "all-namespaces", "A", false, usage)
	}
	return func() (ui.Cluster, error) {
		if !all {
			return nil, nil
		}
		return cluster.OpenCluster()
	}
}
