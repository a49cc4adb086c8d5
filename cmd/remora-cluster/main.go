// Command remora-cluster is the part of remora that talks to the API server: `remora webhook`, `remora node` and `remora hold` run it. It is a program of
// its own so that sidecars, of which a node has a hundred, do not carry what it needs (docs/decisions/0012).
// Under the name kubectl-remora it is `kubectl remora`.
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

	program "github.com/remora-storage/remora/version"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	root := &cobra.Command{Use: "remora", Short: "What of remora runs in a cluster beside the pods", SilenceUsage: true, SilenceErrors: true}
	build := program.Read()
	root.Version = build.Version // gives it --version
	root.SetVersionTemplate(fmt.Sprintf("remora-cluster %s\n%s %s\n", build, build.Go, build.Platform))
	root.CompletionOptions.HiddenDefaultCmd = true
	root.AddCommand(adminCommands()...)
	root.AddCommand(observeCommands())
	root.AddCommand(doctorCommand())
	if strings.HasPrefix(filepath.Base(os.Args[0]), "kubectl-") {
		root.Short = "Look after the volumes of Remora in a cluster"
		root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl remora"}
	} else {
		root.AddCommand(webhookCommand(), nodeCommand(), controllerCommand(), holdCommand(), blockHelperCommand())
	}
	err := root.ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "remora:", err)
		os.Exit(1)
	}
}
