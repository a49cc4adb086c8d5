// Command remora is the main binary of Remora, replicated storage for Kubernetes that is served by
// a sidecar in each pod. It contains the sidecar, the keeper, dev mode and the command-line tools.
// Commands that need the Kubernetes API server are delegated to the binary remora-cluster.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/commandgroup"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/internal/version"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := execute(ctx, rootCommand(), os.Args[1:], shutdownGrace)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "remora:", plain.Text(err.Error()))
		os.Exit(exitStatus(err))
	}
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "remora",
		Short:         "Replicated storage for Kubernetes, served by a sidecar in each pod",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.CompletionOptions.HiddenDefaultCmd = true
	root.SetOut(plain.NewWriter(os.Stdout))
	root.SetErr(plain.NewWriter(os.Stderr))
	root.SetFlagErrorFunc(commandgroup.FlagError)
	commandgroup.Add(root, userCommands(), componentCommands())
	root.Version = version.Read().Version // enables --version
	root.SetVersionTemplate(versionText())
	return root
}
