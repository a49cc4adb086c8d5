package main

import (
	"fmt"
	"log/slog"
	"os"
	_ "time/tzdata" // for the time zones of schedules: the image has none

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/remora-storage/remora/cluster/controller"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	program "github.com/remora-storage/remora/version"
)

// controllerCommand is what the Deployment remora-controller runs.
func controllerCommand() *cobra.Command {
	cfg := controller.Config{Config: rules.Defaults(), Pod: os.Getenv("POD_NAME")}
	var kubeconfig, logFormat string
	c := &cobra.Command{
		Use:   "controller",
		Short: "Run the controller: places copies, moves pods off lost nodes; the Deployment runs this, people do not",
		Long: "Run the controller: it chooses the nodes of volumes, moves the pods of lost nodes, exchanges copies that stay\n" +
			"away, holds drains back, and sees to deleted volumes (docs/cluster.md). No I/O waits for it.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			format, err := telemetry.ParseLogFormat(logFormat)
			if err != nil {
				return err
			}
			cfg.Logger = telemetry.Logger(os.Stderr, format, slog.LevelInfo)
			log.SetLogger(logr.FromSlogHandler(cfg.Logger.Handler()))
			klog.SetSlogLogger(cfg.Logger)
			if cfg.Telemetry, err = telemetry.FromEnvironment(os.Getenv); err != nil {
				cfg.Logger.Warn("variables of OpenTelemetry are not as they should be", "err", err)
			}
			if cfg.REST, err = clientcmd.BuildConfigFromFlags("", kubeconfig); err != nil {
				return fmt.Errorf("configuration of the API server: %w", err)
			}
			cfg.REST.UserAgent = "remora-controller/" + program.Read().Version
			return controller.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.DurationVar(&cfg.LostAfter, "lost-after", cfg.LostAfter, "a node that no keeper hears is lost when its Lease stands still for so long")
	f.DurationVar(&cfg.FailoverEvery, "failover-every", cfg.FailoverEvery, "a pod of one name is moved at most once in this time")
	f.DurationVar(&cfg.ReplaceAfter, "replace-after", cfg.ReplaceAfter, "a copy that is away for so long is made anew on another node")
	f.DurationVar(&cfg.DrainedAfter, "drained-after", cfg.DrainedAfter, "the same, for a copy on a node that was drained")
	f.DurationVar(&cfg.GarbageAfter, "garbage-after", cfg.GarbageAfter, "a copy that has left is deleted after so long, if all others are in sync")
	f.StringVar(&cfg.SidecarImage, "sidecar-image", os.Getenv("SIDECAR_IMAGE"),
		"running pods get this image, one at a time; empty: none does (default SIDECAR_IMAGE of the environment)")
	f.StringVar(&cfg.Namespace, "namespace", "remora-system", "where Remora is installed")
	f.StringVar(&cfg.Listen, "listen", ":9446", "address of /healthz and /metrics: HOST:PORT; empty: none")
	f.StringVar(&kubeconfig, "kubeconfig", "", "how to reach the API server; empty: as a pod does")
	f.StringVar(&logFormat, "log-format", "json", "text or json")
	return c
}
