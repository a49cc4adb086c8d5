// Command kubectl-remora is the plugin `kubectl remora` without the cluster's components, for systems
// that cannot run them.
package main

import (
	"os"

	"github.com/remora-storage/remora/cmd/internal/plugin"
)

func main() { os.Exit(plugin.Execute(plugin.Root())) }
