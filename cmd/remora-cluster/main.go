// Command remora-cluster contains the commands that need the Kubernetes API server. `remora webhook`,
// `remora node`, `remora controller` and `remora hold` execute this binary. It is separate from
// remora so that sidecars, of which a node may run a hundred, do not load the Kubernetes client
// libraries (docs/decisions/0012). Installed under the name kubectl-remora, it is the plugin
// `kubectl remora`.
package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/commandgroup"
	"github.com/remora-storage/remora/cmd/internal/plugin"
)

func main() { os.Exit(plugin.Execute(rootCommand(filepath.Base(os.Args[0])))) }

// rootCommand returns the command tree for a binary with this file name. The kubectl plugin has only
// the commands for users.
func rootCommand(binary string) *cobra.Command {
	if strings.HasPrefix(binary, "kubectl-") {
		return plugin.Root()
	}
	root := plugin.EmptyRoot("Run and manage Remora's cluster components")
	commandgroup.Add(root, plugin.Commands(),
		[]*cobra.Command{webhookCommand(), nodeCommand(), controllerCommand(), holdCommand(), blockHelperCommand(), jailCommand(), selftestProbeCommand()})
	return root
}
