// Package plugin defines the commands of `kubectl remora`. It builds for Linux, macOS and Windows.
package plugin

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

// Root returns the plugin's command tree.
func Root() *cobra.Command {
	root := EmptyRoot("Inspect and manage Remora volumes in a Kubernetes cluster")
	root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl remora"}
	root.AddCommand(Commands()...)
	return root
}

// EmptyRoot returns a root command without subcommands, which escapes all output.
func EmptyRoot(summary string) *cobra.Command {
	root := &cobra.Command{Use: "remora", Short: summary, SilenceUsage: true, SilenceErrors: true}
	build := version.Read()
	root.Version = build.Version // enables --version
	root.SetVersionTemplate(fmt.Sprintf("remora-cluster %s\n%s %s\n", build, build.Go, build.Platform))
	root.SetOut(plain.NewWriter(os.Stdout))
	root.SetErr(plain.NewWriter(os.Stderr))
	root.SetFlagErrorFunc(commandgroup.FlagError)
	root.CompletionOptions.HiddenDefaultCmd = true
	return root
}

// Commands returns the commands for users.
func Commands() []*cobra.Command {
	top, trace, ui := observeCommands()
	return append(adminCommands(), top, trace, ui, doctorCommand(), selftestCommand())
}

// Execute runs a command tree until it ends or is interrupted, and returns the exit status.
func Execute(root *cobra.Command) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := root.ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "remora:", plain.Text(err.Error()))
		return 1
	}
	return 0
}
