package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/observe"
	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/internal/dev"
)

func observeCommands() (top, trace, ui *cobra.Command) {
	return observe.Commands("remora", &devTarget{})
}

// devTarget implements observe.Target for a running `remora dev`.
type devTarget struct{ dir, namespace string }

func (t *devTarget) Flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&t.dir, "dir", defaultDir, runningDirUsage)
	cmd.Flags().StringVarP(&t.namespace, "namespace", "n", "", "`NAMESPACE` to show (default: the first pod's namespace)")
}

func (t *devTarget) Open(ctx context.Context) (observe.Sidecars, string, error) {
	s, err := dev.FindSidecars(ctx, t.dir, t.namespace)
	return s, s.Namespace, err
}

func pageFlags(cmd *cobra.Command, page *ui.Config) {
	cmd.Flags().StringVar(&page.Listen, "ui", "", "serve the web UI at `HOST:PORT`; port 0 picks a free port")
	cmd.Flags().StringVar(&page.Jaeger, "jaeger", "", observe.JaegerUsage)
}

// runDevWithPage runs dev mode. If --ui is set, it also serves the web UI for the first workload's
// namespace.
func runDevWithPage(ctx context.Context, cfg dev.Config, page ui.Config) error {
	if page.Listen != "" && len(cfg.Workloads) > 0 {
		page.Namespace = cfg.Workloads[0].Namespace
		page.Sidecars = dev.Sidecars{Dir: cfg.Dir, Namespace: page.Namespace}
		server, err := ui.Open(page)
		if err != nil {
			return err
		}
		defer server.Close()
		cfg.Links = append(cfg.Links, "Web UI: "+server.URL)
	}
	if page.Jaeger != "" {
		cfg.Links = append(cfg.Links, "Jaeger: "+ui.SearchURL(page.Jaeger, ""))
	}
	return dev.Run(ctx, cfg)
}
