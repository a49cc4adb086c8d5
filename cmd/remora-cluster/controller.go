package main

import (
	"fmt"
	"os"
	"time"
	_ "time/tzdata" // for the time zones of schedules: the image has none

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/remora-storage/remora/cmd/internal/logflags"
	"github.com/remora-storage/remora/internal/cluster/controller"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/kubeconfig"
	program "github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/telemetry"
)

// controllerCommand returns the command that the Deployment remora-controller runs.
func controllerCommand() *cobra.Command {
	cfg := controller.Config{Config: rules.Defaults(), Pod: os.Getenv("POD_NAME")}
	var kubeconfigPath string
	var logging logflags.Flags
	c := &cobra.Command{
		Use:   "controller",
		Short: "Run the controller, which places replicas and moves pods off lost nodes",
		Long: `Run the controller. It places replicas on nodes, moves pods off lost nodes, replaces replicas that
stay unavailable, blocks unsafe drains and cleans up deleted volumes (docs/operate/replication.md). It is not in
the I/O path. The Deployment remora-controller runs this command.

The standard OTEL_* variables configure the export of traces and metrics (docs/operate/tracing.md).`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := logging.Logger()
			if err != nil {
				return err
			}
			cfg.Logger = logger
			log.SetLogger(logr.FromSlogHandler(cfg.Logger.Handler()))
			klog.SetSlogLogger(cfg.Logger)
			cfg.Telemetry = telemetry.ForComponent("remora-controller", os.Environ(), program.Read().Labels(), cfg.Logger)
			if cfg.REST, err = kubeconfig.Load(kubeconfigPath); err != nil {
				return fmt.Errorf("load the Kubernetes client configuration: %w", err)
			}
			cfg.REST.UserAgent = "remora-controller/" + program.Read().Version
			return controller.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.DurationVar(&cfg.LostAfter, "lost-after", cfg.LostAfter,
		"how long a node's Lease may go unrenewed before the node is considered lost, if no keeper reaches it either")
	f.DurationVar(&cfg.FailoverEvery, "failover-every", cfg.FailoverEvery,
		"minimum time between two moves of a pod with the same name, unless its node is lost")
	f.DurationVar(&cfg.ReplaceAfter, "replace-after", cfg.ReplaceAfter,
		"how long a replica may be unavailable before it is rebuilt on another node")
	f.DurationVar(&cfg.DrainedAfter, "drained-after", cfg.DrainedAfter,
		"like --replace-after, for a replica on a drained node")
	f.DurationVar(&cfg.GarbageAfter, "garbage-after", cfg.GarbageAfter,
		"how long to keep the data of a removed replica; it is deleted only if all other replicas are in sync")
	f.Var(&cfg.Rebalance, "rebalance", "which healthy replicas to move: off; pressure, to relieve disks that are over 85% "+
		"full and to restore zone spread, selectors and tags; or even, to also even out the disks (docs/operate/placement.md)")
	f.BoolVar(&cfg.RequestNodes, "request-nodes", cfg.RequestNodes,
		"create a pending pod if no node can take a replica, so that an autoscaler adds one")
	f.StringVar(&cfg.SidecarImage, "sidecar-image", os.Getenv("SIDECAR_IMAGE"),
		"upgrade the sidecars of running pods in node mode to this image, one at a time; empty disables upgrades "+
			"(default SIDECAR_IMAGE of the environment)")
	f.DurationVar(&cfg.Schedules.MinInterval, "min-schedule-interval", time.Minute,
		"least time between two snapshots of a SnapshotSchedule; more frequent schedules are slowed down")
	f.IntVar(&cfg.Schedules.PerNamespace, "max-schedules", 50, "number of SnapshotSchedules that run in a namespace; 0 means no limit")
	f.BoolVar(&cfg.PublicMetrics, "public-tenant-metrics", false,
		"serve the metrics that name namespaces without a bearer token (docs/reference/metrics.md)")
	addMaxLimitFlags(c, &cfg.MaxLimits)
	addBudgetFlags(c, &cfg.Budgets)
	addKeyServiceFlags(c, &cfg.KeyService)
	f.StringVar(&cfg.Namespace, "namespace", "remora-system", "namespace in which Remora is installed")
	f.StringVar(&cfg.Listen, "listen", ":9446", "HOST:PORT on which to serve /healthz and /metrics; empty disables them")
	f.StringVar(&kubeconfigPath, "kubeconfig", "", "path to a kubeconfig file; empty uses the in-cluster configuration")
	logging.Add(c, telemetry.LogJSON)
	return c
}
