// Command remora-cluster contains the commands that need the Kubernetes API server. `remora webhook`,
// `remora node`, `remora controller` and `remora hold` execute this binary. It is separate from
// remora so that sidecars, of which a node may run a hundred, do not load the Kubernetes client
// libraries (docs/decisions/0012). Installed under the name kubectl-remora, it is the plugin
// `kubectl remora`.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/commandgroup"
	"github.com/remora-storage/remora/internal/plain"
	program "github.com/remora-storage/remora/internal/version"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := rootCommand(filepath.Base(os.Args[0])).ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "remora:", plain.Text(err.Error()))
		os.Exit(1)
	}
}

// rootCommand returns the command tree for a binary with this file name. The kubectl plugin has only
// the commands for users.
func rootCommand(binary string) *cobra.Command {
	root := &cobra.Command{Use: "remora", Short: "Run and manage Remora's cluster components",
		SilenceUsage: true, SilenceErrors: true}
	build := program.Read()
	root.Version = build.Version // enables --version
	root.SetVersionTemplate(fmt.Sprintf("remora-cluster %s\n%s %s\n", build, build.Go, build.Platform))
	root.SetOut(plain.NewWriter(os.Stdout))
	root.SetErr(plain.NewWriter(os.Stderr))
	root.SetFlagErrorFunc(commandgroup.FlagError)
	root.CompletionOptions.HiddenDefaultCmd = true
	top, trace, ui := observeCommands()
	user := append(adminCommands(), top, trace, ui, doctorCommand(), selftestCommand())
	if strings.HasPrefix(binary, "kubectl-") {
		root.Short = "Inspect and manage Remora volumes in a Kubernetes cluster"
		root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl remora"}
		root.AddCommand(user...)
		return root
	}
	commandgroup.Add(root, user,
		[]*cobra.Command{webhookCommand(), nodeCommand(), controllerCommand(), holdCommand(), blockHelperCommand(), selftestProbeCommand()})
	return root
}
