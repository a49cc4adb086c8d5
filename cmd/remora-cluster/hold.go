package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/logflags"
	"github.com/remora-storage/remora/internal/cluster/node"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	program "github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook"
)

// holdDir stores the state of `remora hold`. It is in the container's own file system, so it
// survives a restart of the process but not of the container.
const holdDir = "/remora/hold"

// holdCommand returns the command that remora-init runs next to the sidecar in privileged mode. The
// command receives the sidecar's arguments and ignores unknown flags.
func holdCommand() *cobra.Command {
	cfg := node.Config{KubeletDir: holdDir}
	var h node.Held
	var kubeconfig string
	var logging logflags.Flags
	c := &cobra.Command{
		Use:   "hold",
		Short: "Create and hold the mounts of one pod in privileged mode",
		Long: `Do the node plugin's work for one pod whose sidecar is privileged. remora-init runs this command.

It creates the pod's FUSE mounts under --root, keeps their descriptors open across sidecar restarts,
claims the pod's Volume objects, and provides the sidecar with disk directories and keys. On SIGTERM,
it unmounts everything. See docs/operate/privileged.md for requirements and limitations.

The command receives the sidecar's arguments and ignores flags that are not listed here.`,
		Args:               cobra.ArbitraryArgs,
		FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true},
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := logging.Logger()
			if err != nil {
				return err
			}
			if cfg.Root == "" || h.Disks == "" {
				return errors.New("--root and --disks are required; the injector sets them")
			}
			cfg.Logger = logger
			cfg.Version, cfg.Node = program.Read().Version, os.Getenv("NODE_NAME")
			h.Namespace, h.Pod, h.UID = os.Getenv("POD_NAMESPACE"), os.Getenv("POD_NAME"), os.Getenv("POD_UID")
			// The path exists only if the injector was given --kubelet-dir.
			if _, err := os.Stat(webhook.KubeletPodsPath); err == nil {
				h.KubeletPods = webhook.KubeletPodsPath
			}
			client, err := kube.New(kubeconfig, "remora-hold/"+cfg.Version)
			if err != nil {
				return err
			}
			cfg.API, cfg.Keys = client, node.FileKeys{Root: cfg.Root}
			return node.Hold(cmd.Context(), cfg, h)
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Root, "root", "",
		"this container's path to the node's disk directories, mounted with Bidirectional propagation")
	f.StringVar(&h.Disks, "disks", "", "directory in which the sidecar finds its disk directories and the socket")
	f.DurationVar(&cfg.HangBudget, "hang-budget", 0,
		"how long I/O waits on a mount that has no sidecar before it fails (default 10m)")
	f.DurationVar(&cfg.EndBudget, "end-budget", 0, "like --hang-budget, for a terminating pod (default 10s)")
	f.StringVar(&kubeconfig, "kubeconfig", "", "path to a kubeconfig file; empty uses the in-cluster configuration")
	logging.Add(c, telemetry.LogText)
	return c
}
