package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/logflags"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/internal/heap"
	"github.com/remora-storage/remora/internal/version"
	"github.com/remora-storage/remora/sidecar"
	"github.com/remora-storage/remora/sidecar/session"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/connect"
	"github.com/remora-storage/remora/webhook/spec"
)

// inlineManifestBytes is the default of --inline-manifest-bytes. The linker sets it in the image of a cluster
// test, where the arguments of sidecars and keepers cannot be changed.
var inlineManifestBytes string

// variables formats the names of the supported OpenTelemetry environment variables for the help
// text.
func variables() string {
	return "  " + strings.Join(telemetry.Variables(), "\n  ")
}

// restart replaces this process with a new one that has the same arguments, unless ctx is canceled.
// Exiting instead would leave the restart to the kubelet, which is slower and counts it as a crash.
func restart(ctx context.Context) error {
	signal.Reset(syscall.SIGINT, syscall.SIGTERM) // a later signal must not be lost in the exec
	self, err := os.Executable()
	if err != nil || ctx.Err() != nil {
		return err
	}
	return os.NewSyscallError("exec", syscall.Exec(self, os.Args, os.Environ()))
}

// sidecarCommand returns the command that the injected sidecar container runs.
func sidecarCommand() *cobra.Command {
	var cfg sidecar.Config
	var volumes []string
	var bucketURL string
	var logging logflags.Flags
	c := &cobra.Command{
		Use:   "sidecar",
		Short: "Run the sidecar, which serves the volumes of one pod",
		Long: `Run the sidecar, which serves the volumes of one pod. The webhook or "remora inject" sets its arguments
and environment (POD_NAME, POD_NAMESPACE, POD_UID, NODE_NAME).

These standard OpenTelemetry variables configure the export of traces and metrics (docs/operate/tracing.md):

` + variables(),
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			logger, err := logging.Logger()
			if err != nil {
				return err
			}
			cfg.Logger = logger
			for _, v := range volumes {
				parsed, err := spec.ParseVolumeFlag(v)
				if err != nil {
					return err
				}
				cfg.Volumes = append(cfg.Volumes, parsed)
			}
			if err := spec.ParseTracePolicies(os.Getenv(spec.TracePolicyVariable), cfg.Volumes); err != nil {
				return err
			}
			if err := spec.ParseBucketUses(os.Getenv(spec.BucketVariable), cfg.Volumes); err != nil {
				return err
			}
			if cfg.FSGroupPolicy, err = fsgroup.ParsePolicy(os.Getenv(spec.FSGroupPolicyVariable)); err != nil {
				return fmt.Errorf("%s: %w", spec.FSGroupPolicyVariable, err)
			}
			cfg.Pod, cfg.Namespace = os.Getenv("POD_NAME"), os.Getenv("POD_NAMESPACE")
			cfg.PodUID, cfg.Node = os.Getenv("POD_UID"), os.Getenv("NODE_NAME")
			cfg.Bucket = connect.FromEnvironment(os.Getenv, bucketURL)
			cfg.Ask = []string{"/proc/self/exe", askKernel}
			var unread error
			if cfg.Telemetry, unread = telemetry.FromEnvironment(os.Getenv); unread != nil {
				cfg.Logger.Warn("invalid OpenTelemetry environment variables; serving volumes anyway", "err", unread)
			}
			cfg.Telemetry.Workload = os.Getenv(spec.WorkloadVariable)
			cfg.Telemetry.Build, cfg.Telemetry.WatchStalls = version.Read().Labels(), true
			heap.UnmapStartupPages()
			if os.Getenv("GOGC") == "" {
				defer heap.Tune()()
			}
			if os.Getenv("GOMAXPROCS") == "" {
				session.AddSpareProcessors()
				cfg.SpareProcessors = true
			}
			if err := configureTenantKeeper(&cfg); err != nil {
				return err
			}
			if err := sidecar.Run(cmd.Context(), cfg); !errors.Is(err, sidecar.ErrRestart) {
				return err
			}
			return restart(cmd.Context())
		},
	}
	f := c.Flags()
	f.StringVar(&cfg.Mode, "mode", "dev", "component that creates the mounts: dev, node (the node plugin) or privileged (remora hold)")
	f.StringArrayVar(&volumes, "volume", nil,
		"volume to serve: name=NAME,size=BYTES,class=CLASS,replicas=N,sealing=on|off,trace=TRACE[,fs=ext4|xfs]"+
			"[,KEY=VALUE]... (repeatable)")
	f.BoolVar(&cfg.Claims, "claims", false, "also serve the pod's PersistentVolumeClaims of Remora's StorageClasses (node mode)")
	f.StringSliceVar(&cfg.StandIn, "stand-in", nil, "serve only these `VOLUMES`, for the write-back "+
		"after the pod's own sidecar has exited; the node plugin sets it")
	f.Uint32Var(&cfg.FSGroup, "fs-group", 0, "the pod's fsGroup, applied to every file in its volumes; "+
		spec.FSGroupPolicyVariable+" holds its fsGroupChangePolicy")
	f.StringVar(&cfg.Disks, "disks", "", "directory that holds the tenant's disk directories on this node")
	f.StringVar(&cfg.Authority, "authority", "",
		"location of the Volume store: file:DIR, or unix:PATH of the node plugin's socket in node mode")
	f.StringVar(&cfg.Keys, "keys", "",
		"location of the volume keys: file:DIR, or unix:PATH of the node plugin's socket in node mode")
	f.StringVar(&cfg.Identity, "identity", "",
		"TLS certificate for connections to other nodes: file:DIR; except in node mode, replicated volumes need it")
	f.BoolVar(&cfg.Keeper, "keeper", false,
		"run as a keeper: mount nothing, and serve only this node's replicas of other pods' volumes")
	f.Func("rebuild-rate", "`RATE` per second, in whole Mi or Gi, at which a replica is rebuilt, unless its Volume sets spec.rebuildRate (default 200Mi)",
		func(s string) (err error) {
			cfg.RebuildRate, err = v1alpha1.ParseRate(s)
			return err
		})
	f.Int64Var(&cfg.WitnessBytes, "witness-bytes", 0, "bytes of records that a witness retains for an unavailable "+
		"replica before the volume continues with one replica; 0 means 256 MiB")
	f.StringVar(&cfg.Holder, "holder", "", "socket of the holder, which keeps the mounts open: unix:PATH")
	f.StringVar(&cfg.Listen, "listen", "", "address on which to serve /readyz, /status and /metrics: unix:PATH or HOST:PORT")
	f.StringVar(&bucketURL, "bucket", "",
		"`URL` of the bucket for snapshots; credentials come from the AWS_* variables (docs/backup/bucket.md)")
	f.BoolVar(&cfg.NoResend, "no-resend", false, "behave as on a kernel without FUSE_NOTIFY_RESEND (before 6.9)")
	f.BoolVar(&cfg.DirectWrites, "direct-writes", false, "behave as on a kernel whose writeback erases appends")
	inlineBytes, _ := strconv.ParseInt(inlineManifestBytes, 10, 64) // 0 if unset
	f.Int64Var(&cfg.InlineManifestBytes, "inline-manifest-bytes", inlineBytes, "size above which a manifest is paged; 0 means 32 MiB")
	// These flags are for tests. MarkHidden fails only for an unknown flag.
	_, _, _ = f.MarkHidden("no-resend"), f.MarkHidden("direct-writes"), f.MarkHidden("inline-manifest-bytes")
	f.String("root", "", "in privileged mode, this container's path to the node's disk directories; "+
		"read only by remora hold, which gets the same arguments")
	logging.Add(c, telemetry.LogText)
	return c
}
