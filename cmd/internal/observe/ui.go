package observe

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/internal/plain"
)

// JaegerUsage is the help text of the flag --jaeger.
const JaegerUsage = "`URL` of the Jaeger UI, such as http://localhost:16686; adds links from requests to traces"

func uiCommand(program string, t Target) *cobra.Command {
	var cfg ui.Config
	var openCluster func() (ui.Cluster, error)
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Serve a read-only web UI for the volumes of a namespace",
		Long: `Serve a read-only web UI for the volumes of a namespace. It shows replicas, space usage, snapshots,
latency over time, and a breakdown of the slowest requests.

The printed URL contains a secret token. Press Ctrl-C to stop.`,
		Example: fmt.Sprintf("  %[1]s ui\n  %[1]s ui -n shop --listen 127.0.0.1:8080 --jaeger http://localhost:16686",
			program),
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			title := "Overview of the cluster"
			if cfg.Cluster, err = openCluster(); err == nil && cfg.Cluster == nil {
				cfg.Sidecars, cfg.Namespace, err = t.Open(cmd.Context())
				title = "Volumes of namespace " + cfg.Namespace
			}
			if err != nil {
				return err
			}
			server, err := ui.Open(cfg)
			if err != nil {
				return err
			}
			plain.Fprintf(cmd.OutOrStdout(), "%s: %s\n", title, server.URL)
			<-cmd.Context().Done()
			return server.Close()
		},
	}
	t.Flags(cmd)
	openCluster = clusterFlag(cmd, t, "open on the whole cluster: problems, disks, teams, volumes, backups and operations")
	cmd.Flags().StringVar(&cfg.Listen, "listen", "127.0.0.1:0", "serve at `HOST:PORT`; port 0 picks a free port")
	cmd.Flags().StringVar(&cfg.Jaeger, "jaeger", "", JaegerUsage)
	return cmd
}
