package main

import (
	"cmp"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/keeper"
	"github.com/remora-storage/remora/sidecar"
	"github.com/remora-storage/remora/telemetry"
)

// keeperCommand is what the DaemonSet remora-keeper runs.
func keeperCommand() *cobra.Command {
	var cfg keeper.Config
	var logFormat string
	c := &cobra.Command{
		Use:   "keeper",
		Short: "Serve the copies on a node whose pods run elsewhere; the DaemonSet runs this, people do not",
		Long: "Serve the copies on a node whose pods run elsewhere, with one process for each namespace (docs/cluster.md).\n" +
			"Told to end, it waits until the volumes in use can spare it.",
		Args: none,
		RunE: func(cmd *cobra.Command, _ []string) error {
			format, err := telemetry.ParseLogFormat(logFormat)
			if err != nil {
				return err
			}
			self, err := os.Executable()
			if err != nil {
				return err
			}
			cfg.Logger = telemetry.Logger(os.Stderr, format, slog.LevelInfo)
			cfg.Command, cfg.Env = []string{self, "sidecar", "--log-format=" + logFormat}, os.Environ()
			cfg.Address = cmp.Or(cfg.Address, net.JoinHostPort(os.Getenv("POD_IP"), strconv.Itoa(v1alpha1.PeerPort)))
			return keeper.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Node, "node", os.Getenv("NODE_NAME"), "this node's name; the default is NODE_NAME of the environment")
	f.StringVar(&cfg.Root, "root", "/var/lib/remora", "where the disk directories are: the node plugin's --root")
	f.StringVar(&cfg.RunDir, "run-dir", "/run/remora", "a folder for sockets")
	f.StringVar(&cfg.Address, "address", "", "HOST:PORT at which peers reach it (default POD_IP of the environment, port 9442)")
	f.StringVar(&cfg.Listen, "listen", ":9445", "address of /healthz and /metrics: HOST:PORT")
	f.DurationVar(&cfg.LeaveWait, "leave-wait", 5*time.Minute, "how long it waits until volumes can spare it, before it ends all the same")
	f.StringVar(&logFormat, "log-format", "json", "text or json")
	return c
}

// asTenantsKeeper prepares a sidecar that `remora keeper` has started.
func asTenantsKeeper(cfg *sidecar.Config) (err error) {
	if cfg.Token = os.Getenv(keeper.TokenVariable); cfg.Token == "" || !cfg.Keeper {
		return nil
	}
	cfg.Logger = cfg.Logger.With("namespace", cfg.Namespace)
	if err := keeper.Confine(cfg.Disks, filepath.Dir(strings.TrimPrefix(cfg.Listen, "unix:"))); err != nil {
		cfg.Logger.Warn("the kernel does not shut this process into its tenant's folder", "err", err)
	}
	cfg.Peers, err = keeper.Peers()
	return err
}
