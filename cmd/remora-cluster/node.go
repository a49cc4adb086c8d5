package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/logflags"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	program "github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/volume/health"
)

// nodeCommand returns the command that the DaemonSet remora-node runs.
func nodeCommand() *cobra.Command {
	var cfg node.Config
	var keyService node.KeyService
	cluster := node.Cluster{BackgroundRate: 400 << 20}
	var kubeconfig, namespace string
	var logging logflags.Flags
	c := &cobra.Command{
		Use:   "node",
		Short: "Run the CSI node plugin, which mounts volumes for a node's pods",
		Long: `Run the node plugin, the CSI driver for annotated volumes and claims. The DaemonSet remora-node
runs this command.

The plugin creates the FUSE mounts for the pods of one node, keeps their descriptors open across
sidecar restarts, and assigns disk directories. Mounts stay in place when the plugin exits.

It requires root, and the host's --kubelet-dir mounted with Bidirectional propagation. See
docs/start/install.md#requirements for the other requirements.

The standard OTEL_* variables configure the export of traces and metrics (docs/operate/tracing.md).`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := logging.Logger()
			if err != nil {
				return err
			}
			cfg.Logger = logger
			cfg.Version = program.Read().Version
			cfg.Telemetry = telemetry.ForComponent("remora-node", os.Environ(), program.Read().Labels(), cfg.Logger)
			client, err := kube.New(kubeconfig, "remora-node/"+cfg.Version)
			if err != nil {
				return err
			}
			if err := checkTenantFlags(cfg, cluster); err != nil {
				return err
			}
			cfg.Reservations = kube.Reservations{Client: client, Namespace: namespace}
			if cluster.Address != "" {
				cluster.API, cluster.Namespace, cluster.Pod = client, namespace, os.Getenv("POD_NAME")
				cfg.Cluster = &cluster
			}
			cfg.Confinement = &node.Confinement{API: client, Namespace: namespace, CacheDir: cluster.CacheDir, KeyService: keyService}
			cfg.API, cfg.RefuseVolatile, cfg.Sidecar = client, true, "/bin/remora"
			return node.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Node, "node", os.Getenv("NODE_NAME"), "name of this node; defaults to $NODE_NAME")
	f.StringVar(&cfg.KubeletDir, "kubelet-dir", "/var/lib/kubelet", "the kubelet's --root-dir, at the same path as on the host")
	f.StringVar(&cfg.Root, "root", "/var/lib/remora",
		"directory for replica data, with one subdirectory per namespace; put it on the node's fast disk")
	f.StringVar(&cfg.Kubelet, "kubelet", "", "IP or IP:PORT of this node's kubelet, which is queried for its disk "+
		"eviction thresholds; volumes leave that much space free")
	f.StringVar(&cfg.EvictionHard, "eviction-hard", "", "the kubelet's eviction thresholds, in the syntax of its own "+
		"flag: nodefs.available<10%,imagefs.available<15% (default: query the kubelet, and fall back to these values)")
	f.StringVar(&cfg.Listen, "listen", ":9441",
		"HOST:PORT on which to serve /healthz, /readyz and /metrics; empty disables them")
	f.DurationVar(&cfg.HangBudget, "hang-budget", 0,
		"how long I/O waits on a mount that has no sidecar before it fails (default 10m)")
	f.DurationVar(&cfg.EndBudget, "end-budget", 0, "like --hang-budget, for a terminating pod (default 10s)")
	f.DurationVar(&cfg.Linger, "linger", 0,
		"how long to delay shutdown for sidecars that are restarting (default 15s)")
	f.DurationVar(&cfg.Orders, "orders", 0,
		"how often to poll for Volumes labeled remora.dev/delete-replica, which request a replica's deletion (default 30s)")
	f.DurationVar(&cfg.Registration, "registration", 0,
		"how long to keep running if the kubelet does not register the driver (default 5m)")
	f.BoolVar(&cfg.NoBlockVolumes, "no-block-volumes", false,
		"reject block-backed volumes and raw devices, for which this node's kernel reads a disk served by a tenant's sidecar (docs/use/block.md)")
	if ip := os.Getenv("POD_IP"); ip != "" {
		cluster.Address = net.JoinHostPort(ip, strconv.Itoa(health.Port))
	}
	f.StringVar(&cluster.Address, "report-address", cluster.Address,
		"HOST:PORT at which the controller queries replica health; empty limits volumes to one replica "+
			"(default POD_IP of the environment, port 9444)")
	f.StringVar(&cluster.CacheDir, "key-cache", "/run/remora",
		"in-memory directory that caches volume keys and bucket settings for API server outages")
	f.StringArrayVar(&cfg.Disks, "disk", nil, "`PATH[:TAG,...]` at which a disk for new replicas is mounted, with tags "+
		"that classes can select (repeatable; default: --root; see docs/operate/disks.md)")
	f.Float64Var(&cfg.Overcommit, "overcommit", 1,
		"limit the total size of the replicas on a disk to `RATIO` times the space that they can use")
	f.IntVar(&cfg.DiskShare, "disk-share", 100, "`PERCENT` of each disk that one namespace may fill, except with engine local")
	f.Var(sizeFlag{&cluster.BackgroundRate}, "background-rate", "bytes per second for all rebuilds, scrubs and uploads on the node")
	f.DurationVar(&cluster.SyncTarget, "sync-latency-target", 10*time.Millisecond,
		"sync latency above which heavy tenants are slowed to a fair share of a disk; 0 turns fair shares off")
	f.Func("min-fair-share", "`RATE` in bytes per second below which fair shares slow no tenant (default 16Mi)",
		func(text string) error {
			if cluster.MinShare = v1alpha1.Rate(text).BytesPerSecond(); cluster.MinShare == 0 {
				return errors.New("allowed is a whole number of Mi or Gi, at least 1Mi: write for example 16Mi")
			}
			return nil
		})
	f.Var(sizeFlag{&cfg.Budgets.Bucket}, "bucket-budget", "limit on what a namespace stores in each bucket, unless it has "+
		"the annotation "+v1alpha1.AnnotationBucketBudget)
	addBudgetFlags(c, &cfg.Budgets)
	addKeyServiceFlags(c, &keyService)
	f.StringVar(&namespace, "namespace", "remora-system", "namespace in which Remora is installed")
	f.StringVar(&kubeconfig, "kubeconfig", "", "path to a kubeconfig file; empty uses the in-cluster configuration")
	logging.Add(c, telemetry.LogJSON)
	return c
}

// checkTenantFlags refuses the values that Config would take for "no limit".
func checkTenantFlags(cfg node.Config, cluster node.Cluster) error {
	switch {
	case cfg.DiskShare == 0:
		return errors.New("--disk-share 0: allowed is a percentage from 1 to 100")
	case cfg.Overcommit == 0:
		return errors.New("--overcommit 0: allowed is a ratio of 0.1 or more, such as 2")
	case cluster.SyncTarget < 0:
		return fmt.Errorf("--sync-latency-target %v: must not be negative", cluster.SyncTarget)
	}
	return nil
}
