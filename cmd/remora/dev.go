package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/cmd/internal/ui"
	"github.com/remora-storage/remora/examples"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook"
)

// defaultDir is the default dev directory, in which `remora dev` keeps its data.
const defaultDir = "./.remora-dev"

// runningDirUsage is the help text of --dir for commands that need a running `remora dev`.
const runningDirUsage = "dev directory `DIR` of the running remora dev"

func devCommand() *cobra.Command {
	var files []string
	var bucketURL string
	var page ui.Config
	cfg := dev.Config{}
	cmd := &cobra.Command{
		Use:   "dev [-f FILE]... [FILE...]",
		Short: "Run the volumes of workloads on this machine, without Kubernetes",
		Long: `Run the volumes of workloads on this machine, without Kubernetes. Requires root. It serves annotated
volumes, and claims of the StorageClasses remora, remora-block and remora-shared.

Sidecars are injected into the manifests as they are in a cluster, and each pod's sidecar runs as a
separate process. Application containers are not started. Instead, each volume is mounted at
DIR/pods/<pod>/<volume> for you to use. A sidecar that crashes is restarted, and I/O on its mounts
waits in the meantime.

Ctrl-C unmounts the volumes and exits. The data stays in DIR and is used again at the next start.`,
		Example: `  remora dev                                  # run the example StatefulSet
  remora dev -f db.yaml --dir /var/tmp/dev
  remora dev -f examples/witnessed.yaml       # two replicas and a witness, on three nodes
  remora status --dir /var/tmp/dev
  remora dev restart-pod db-0 --dir /var/tmp/dev
  remora dev upgrade --dir /var/tmp/dev       # switch to a new build; I/O only pauses`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cfg.Bucket, err = devBucket(bucketURL); err != nil {
				return err
			}
			return runDev(cmd, cfg, page, append(files, args...))
		},
	}
	pageFlags(cmd, &page)
	f := cmd.Flags()
	f.StringArrayVarP(&files, "file", "f", nil,
		"manifest `FILE`, or - for standard input; repeatable (default: an example StatefulSet)")
	f.StringVar(&cfg.Dir, "dir", defaultDir, "dev directory `DIR` for data, sockets, logs and mounts; created if missing")
	f.StringVar(&cfg.ReadyFile, "ready-file", "", "create the file `PATH` when all volumes are mounted")
	f.IntVar(&cfg.Nodes, "nodes", 0,
		"simulate `N` nodes (default: one per pod, and at least as many as a volume has replicas and witnesses)")
	f.StringVar(&cfg.OTLP, "otlp-endpoint", "", "send traces to `URL`: http://HOST:4318, grpc://HOST:4317 or "+
		"file:PATH (default: from OTEL_EXPORTER_OTLP_ENDPOINT and related variables, see docs/operate/tracing.md; "+
		"otherwise DIR/traces/<pod>.jsonl)")
	f.StringVar(&bucketURL, "bucket", "", "`URL` of the S3 bucket: https://HOST/BUCKET, "+
		"http://HOST:PORT/BUCKET/PREFIX, s3://BUCKET or gs://BUCKET; credentials come from the AWS_* variables, "+
		"or from the cloud if the URL ends in ?identity=aws or ?identity=gcp (docs/backup/bucket.md)")
	f.BoolVar(&cfg.AllowHooks, "allow-hooks", false, "allow SnapshotSchedule hooks to run on this machine as root")
	f.DurationVar(&cfg.HangBudget, "hang-budget", 30*time.Second, "abort a mount that no sidecar has served for "+
		"`DURATION`, so that applications get errors instead of hanging; 0 disables this")
	f.StringArrayVar(&cfg.SidecarArgs, "sidecar-arg", nil, "additional argument for every sidecar (repeatable)")
	// The flag is for tests. MarkHidden fails only for an unknown flag.
	_ = f.MarkHidden("sidecar-arg")
	cmd.AddCommand(restartPodCommand(), upgradeCommand(), failNodeCommand(), returnNodeCommand(), acceptLossCommand(), replicasCommand())
	return cmd
}

func runDev(cmd *cobra.Command, cfg dev.Config, page ui.Config, names []string) error {
	if err := telemetry.CheckEndpoint(cfg.OTLP); err != nil {
		return fmt.Errorf("--otlp-endpoint: %w", err)
	}
	cfg.Variables, cfg.OTLP = telemetry.ForChild(os.Getenv, cfg.OTLP)
	if _, err := telemetry.FromList(cfg.Variables); err != nil && cfg.OTLP == "" {
		// Sidecars get a trace file instead of an invalid endpoint and never see the error, so warn
		// here.
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", err)
	}
	load := manifests(names, cmd.InOrStdin())
	injected, err := load()
	if err != nil {
		return err
	}
	cfg.Workloads, cfg.Schedules, cfg.Classes = injected.Workloads, injected.Schedules, injected.Classes
	cfg.Reload = func() ([]webhook.Workload, error) {
		injected, err := load()
		return injected.Workloads, err
	}
	cfg.Command = os.Args[0]
	cfg.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
	cfg.Console, cfg.Out = cmd.ErrOrStderr(), cmd.OutOrStdout()
	ctx := cmd.Context()
	// Shut down cleanly when the terminal closes, unless running under nohup.
	if !signal.Ignored(syscall.SIGHUP) {
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	// Keep running if the process that reads the log output exits.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	return runDevWithPage(ctx, cfg, page)
}

// manifests returns a function that reads the named manifests and injects sidecars into them. Each
// call rereads the files; standard input is read once and cached.
func manifests(names []string, in io.Reader) func() (webhook.Result, error) {
	var stdin bytes.Buffer
	in = io.TeeReader(in, &stdin)
	return func() (webhook.Result, error) {
		files := []webhook.File{{Name: "the example", Data: examples.StatefulSet}}
		var unread []error
		if len(names) > 0 {
			files, unread = readManifests(names, in)
			in = bytes.NewReader(stdin.Bytes())
		}
		injected, err := webhook.Inject(files, webhook.Options{Mode: webhook.Dev})
		return injected, errors.Join(append(unread, err)...)
	}
}

func restartPodCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:     "restart-pod POD",
		Short:   "Delete and recreate a pod, and wait until its volumes are mounted",
		Example: "  remora dev restart-pod db-0 --dir ./.remora-dev",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return errors.New("restart-pod needs the name of one pod, as `remora status` prints it: remora dev restart-pod db-0")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return restartPod(cmd.Context(), dir, args[0], cmd.OutOrStdout())
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, runningDirUsage)
	return cmd
}

func restartPod(ctx context.Context, dir, pod string, out io.Writer) error {
	if err := dev.RestartPod(ctx, dir, pod); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "pod %s restarted\n", pod)
	return err
}

func upgradeCommand() *cobra.Command {
	var dir, binary string
	cmd := &cobra.Command{
		Use:   "upgrade [POD]",
		Short: "Switch the sidecars to a new binary without unmounting",
		Long: `Switch the sidecars of a running "remora dev" to a new binary, one pod at a time. With POD, switch
only that pod.

Each sidecar completes its in-flight requests and exits. The new binary takes over the mounts with
all open files, so applications see only a pause, whose length is printed. If the new binary does
not serve within the hang budget, or crashes three times, the pod is rolled back to the old binary.

The manifests are also reloaded, so a larger volume size takes effect without a pod restart.`,
		Example: `  make build && sudo bin/remora dev upgrade
  remora dev upgrade db-0 --dir /var/tmp/dev --binary ./remora.new`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return errors.New("upgrade takes the name of one pod, as `remora status` prints it, " +
					"or no argument for all pods: remora dev upgrade db-0")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if binary != "" {
				abs, err := filepath.Abs(binary)
				if err != nil {
					return fmt.Errorf("--binary %s: %w", binary, err)
				}
				binary = abs
			}
			return dev.Upgrade(cmd.Context(), dir, strings.Join(args, ""), binary, func(pod string, pause time.Duration) {
				fmt.Fprintf(cmd.OutOrStdout(), "pod %s upgraded: I/O paused for %v\n", pod, pause.Round(time.Millisecond))
			})
		},
	}
	cmd.Flags().StringVar(&dir, "dir", defaultDir, runningDirUsage)
	cmd.Flags().StringVar(&binary, "binary", "",
		"`PATH` of the new binary (default: the file now at the path from which remora dev was started)")
	return cmd
}
