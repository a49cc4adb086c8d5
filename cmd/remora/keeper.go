package main

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/logflags"
	"github.com/remora-storage/remora/internal/cluster/keeper"
	"github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/sidecar"
	"github.com/remora-storage/remora/telemetry"
)

// keeperCommand returns the command that the DaemonSet remora-keeper runs.
func keeperCommand() *cobra.Command {
	var cfg keeper.Config
	var logging logflags.Flags
	c := &cobra.Command{
		Use:   "keeper",
		Short: "Run the keeper, which serves a node's replicas of pods on other nodes",
		Long: `Run the keeper, which serves the replicas on this node whose pods run elsewhere. It starts one
process per namespace (docs/operate/replication.md). The DaemonSet remora-keeper runs this command.

On SIGTERM, the keeper delays its shutdown until all volumes in use keep quorum without it, for at
most --leave-wait.

The standard OTEL_* variables configure the export of traces and metrics (docs/operate/tracing.md).`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := logging.Logger()
			if err != nil {
				return err
			}
			self, err := os.Executable()
			if err != nil {
				return err
			}
			cfg.Logger = logger
			cfg.Command, cfg.Env = append([]string{self, "sidecar"}, logging.Args()...), os.Environ()
			cfg.Address = cmp.Or(cfg.Address, net.JoinHostPort(os.Getenv("POD_IP"), strconv.Itoa(v1alpha1.PeerPort)))
			cfg.Telemetry = telemetry.ForComponent("remora-keeper", os.Environ(), version.Read().Labels(), cfg.Logger)
			return keeper.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Node, "node", os.Getenv("NODE_NAME"), "name of this node; defaults to $NODE_NAME")
	f.StringVar(&cfg.Root, "root", "/var/lib/remora", "directory of the disk directories; must match the node plugin's --root")
	f.StringVar(&cfg.RunDir, "run-dir", "/run/remora", "directory for Unix sockets")
	f.StringVar(&cfg.Address, "address", "",
		"HOST:PORT at which peers reach this keeper (default POD_IP of the environment, port 9442)")
	f.StringVar(&cfg.Listen, "listen", ":9445", "HOST:PORT on which to serve /healthz and /metrics")
	f.DurationVar(&cfg.LeaveWait, "leave-wait", 5*time.Minute,
		"maximum time to delay shutdown while volumes need this keeper for quorum")
	f.BoolVar(&cfg.PublicMetrics, "public-tenant-metrics", false,
		"serve the metrics of all namespaces without a bearer token (docs/reference/metrics.md)")
	logging.Add(c, telemetry.LogJSON)
	return c
}

// configureTenantKeeper confines a per-tenant process that `remora keeper` has started, and sets up
// its peer connections. It does nothing for other sidecars.
func configureTenantKeeper(cfg *sidecar.Config) (err error) {
	if cfg.Token = os.Getenv(keeper.TokenVariable); cfg.Token == "" || !cfg.Keeper {
		return nil
	}
	cfg.Telemetry.Service = cmp.Or(cfg.Telemetry.Service, "remora-keeper")
	cfg.Logger = cfg.Logger.With("namespace", cfg.Namespace)
	dirs := append(filepath.SplitList(os.Getenv(keeper.DisksVariable)), cfg.Disks, filepath.Dir(strings.TrimPrefix(cfg.Listen, "unix:")))
	if err := keeper.Confine(dirs...); err != nil {
		cfg.Logger.Warn("cannot confine this process to its tenant's directory; continuing without confinement", "err", err)
	}
	cfg.Peers, err = keeper.Peers()
	return err
}
