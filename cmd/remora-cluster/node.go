package main

import (
	"log/slog"
	"net"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/node"
	"github.com/remora-storage/remora/cluster/node/kube"
	"github.com/remora-storage/remora/telemetry"
	program "github.com/remora-storage/remora/version"
	"github.com/remora-storage/remora/volume/health"
)

// nodeCommand is what the DaemonSet remora-node runs.
func nodeCommand() *cobra.Command {
	var cfg node.Config
	var cluster node.Cluster
	var kubeconfig, namespace, logFormat string
	c := &cobra.Command{
		Use:   "node",
		Short: "Run the node plugin: makes the mounts of a node's pods; the DaemonSet runs this, people do not",
		Long: "Run the node plugin, a CSI driver of inline volumes (remora.dev): it makes the FUSE mounts of the pods of one node, keeps their\n" +
			"descriptors while sidecars come and go, and hands out disk directories. It needs root, the host's mounts (Bidirectional) at\n" +
			"--kubelet-dir, and what docs/node.md says. Mounts stay when it ends.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			format, err := telemetry.ParseLogFormat(logFormat)
			if err != nil {
				return err
			}
			cfg.Logger = telemetry.Logger(os.Stderr, format, slog.LevelInfo)
			cfg.Version = program.Read().Version
			client, err := kube.New(kubeconfig, "remora-node/"+cfg.Version)
			if err != nil {
				return err
			}
			keys := kube.Keys{Client: client, Namespace: namespace}
			if cluster.Address != "" {
				cluster.API, cluster.Namespace, cluster.Pod = client, namespace, os.Getenv("POD_NAME")
				cfg.Cluster, keys.Fallback = &cluster, v1alpha1.KeysNamespace
			}
			cfg.API, cfg.Keys = client, keys
			return node.Run(cmd.Context(), cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Node, "node", os.Getenv("NODE_NAME"), "this node's name; the default is NODE_NAME of the environment")
	f.StringVar(&cfg.KubeletDir, "kubelet-dir", "/var/lib/kubelet", "the kubelet's --root-dir, at the same path as on the host")
	f.StringVar(&cfg.Root, "root", "/var/lib/remora", "where the disk directories are: a folder for each namespace, on the node's fast disk")
	f.StringVar(&cfg.Kubelet, "kubelet", "", "this node's kubelet, IP or IP:PORT: it is asked when it evicts pods for want of disk space; volumes leave that much free")
	f.StringVar(&cfg.EvictionHard, "eviction-hard", "", "when the kubelet evicts pods, written as its own flag: nodefs.available<10%,imagefs.available<15% (default: it is asked; where it does not say, this)")
	f.StringVar(&cfg.Listen, "listen", ":9441", "address of /healthz, /readyz and /metrics: HOST:PORT; empty: none")
	f.DurationVar(&cfg.HangBudget, "hang-budget", 0, "how long programs wait on a mount whose sidecar is gone before they get errors (default 10m)")
	f.DurationVar(&cfg.EndBudget, "end-budget", 0, "the same, in a pod that is being deleted (default 10s)")
	f.DurationVar(&cfg.Linger, "linger", 0, "how long a plugin that is told to stop waits for sidecars that are just restarting (default 15s)")
	f.DurationVar(&cfg.Orders, "orders", 0, "how often orders to delete replicas are looked for: Volumes with the label remora.dev/delete-replica (default 30s)")
	f.DurationVar(&cfg.Registration, "registration", 0, "how long to go on with a kubelet that does not register the driver (default 5m)")
	f.BoolVar(&cfg.NoBlockVolumes, "no-block-volumes", false, "refuse mode block, in which this node's kernel reads a disk that a tenant's sidecar serves (docs/block.md)")
	if ip := os.Getenv("POD_IP"); ip != "" {
		cluster.Address = net.JoinHostPort(ip, strconv.Itoa(health.Port))
	}
	f.StringVar(&cluster.Address, "report-address", cluster.Address,
		"HOST:PORT at which the controller asks how the copies are; empty: volumes have one copy (default POD_IP of the environment, port 9444)")
	f.StringVar(&cluster.KeyCache, "key-cache", "/run/remora", "a folder in memory, for keys while the API server is away")
	f.StringVar(&namespace, "namespace", "remora-system", "where the Secrets with the volumes' keys are")
	f.StringVar(&kubeconfig, "kubeconfig", "", "how to reach the API server; empty: as a pod does")
	f.StringVar(&logFormat, "log-format", "json", "text or json")
	return c
}
