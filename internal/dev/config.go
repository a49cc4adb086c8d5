// Package dev implements `remora dev`, which runs injected manifests on one machine by simulating
// the kubelet, the API server and the nodes.
//
// Dev mode has the structure of a cluster, but not all its features. Pods of a StatefulSet start in
// order, each sidecar is a separate process that is restarted when it dies, nodes are directories,
// and data survives a restart. Application containers are not started; developers use the mounts
// directly.
//
// Terms:
//
//   - The dev directory (DIR) holds all data, sockets, logs and mounts.
//   - The supervisor is the running `remora dev` process.
//   - A title is the name of a pod or volume as users see it: NAME in the default namespace,
//     otherwise NAMESPACE.NAME.
//   - An instance is one incarnation of a pod, with its own UID and mounts.
//   - A place is one tenant's storage on one node.
//   - The hang budget is how long a mount may go without a sidecar before its I/O is failed.
//
// A pod goes through these steps:
//
//  1. expand turns workloads into pods and assigns each pod a node, which it keeps across restarts
//     of the supervisor.
//  2. pod.start creates an instance: a pod UID, one FUSE mount per volume (package holder), and the
//     holder's socket.
//  3. instance.loop runs the sidecar, using the injected container's command with its paths mapped
//     into DIR (container.go). The sidecar attaches to the holder's socket and serves the mounts.
//     When it dies, I/O blocks and the loop restarts it; instance.watch aborts the mounts if the
//     hang budget runs out. An upgrade is a deliberate restart (upgrade.go).
//  4. The instance is ready when every volume is served and /readyz succeeds. Only then does the
//     next pod of a StatefulSet start.
//  5. Shutdown has three phases, each applied to all pods. First the volumes are unmounted while
//     the sidecars still run, so that data written through mmap is flushed. Then SIGTERM makes the
//     sidecars persist everything. Finally the remaining mounts are aborted and detached.
//
// Invariants: flock ensures one supervisor per DIR. The supervisor never accesses files under its
// mounts, because that would hang while no sidecar serves them. No sidecar outlives the supervisor:
// the kernel kills it (PDEATHSIG), and its holder connection closes. Mounts left behind by a
// SIGKILL are cleaned up at the next start.
//
// Lock order: supervisor.failing, pod.life, keepers.handover, supervisor.changing, pod.mu,
// instance.mu, keepers.mu, supervisor.mu.
package dev

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook"
	"github.com/remora-storage/remora/webhook/spec"
)

// Config configures Run.
type Config struct {
	// Workloads are the injected workloads, in manifest order.
	Workloads []webhook.Workload
	// Dir is the dev directory. It is created if missing.
	Dir string
	// ReadyFile is created when all volumes are mounted. Empty means no file.
	ReadyFile string
	// Nodes is the number of simulated nodes. Zero means one per pod, and at least as many as a
	// volume has replicas.
	Nodes int
	// OTLP is the trace endpoint as shown to the user. If it is empty, each pod writes JSON lines
	// to DIR/traces/<pod>.jsonl.
	OTLP string
	// Variables are the OpenTelemetry variables for every sidecar, as NAME=VALUE. If OTLP is set,
	// they must select that endpoint.
	Variables []string
	// Program is the remora binary to run as sidecar. Empty means the running binary.
	Program string
	// SidecarArgs are additional arguments for every sidecar. Tests use them.
	SidecarArgs []string
	// HangBudget is how long a mount may go without a sidecar before its FUSE connection is
	// aborted. Zero means no limit.
	HangBudget time.Duration
	// Reload rereads the manifests for restart-pod and upgrade. Nil means that they never change.
	Reload func() ([]webhook.Workload, error)
	// Command is the name of the remora binary in the startup message. Empty means "remora".
	Command string
	// Links are additional lines for the startup message.
	Links []string
	// Schedules are the SnapshotSchedules in the manifests at startup. They are not reloaded.
	Schedules []v1alpha1.SnapshotSchedule
	// Classes are the VolumeClasses at startup. Only their schedules are read from here.
	Classes spec.Classes
	// AllowHooks permits the hooks of Schedules to run on this machine.
	AllowHooks bool
	// Bucket stores snapshots. Nil means no bucket.
	Bucket *Bucket
	// Log receives the supervisor's own log.
	Log *slog.Logger
	// Console receives the sidecars' output, line by line.
	Console io.Writer
	// Out receives the startup message.
	Out io.Writer
}

func (c Config) validate() error {
	if os.Geteuid() != 0 {
		return errors.New("remora dev mounts file systems and needs root; run it with sudo")
	}
	if c.Dir == "" {
		return errors.New("--dir is empty; name a directory, for example --dir ./.remora-dev")
	}
	if c.Nodes < 0 {
		return fmt.Errorf("--nodes %d: must be 1 or more, or 0 for one node per pod", c.Nodes)
	}
	if c.HangBudget < 0 {
		return fmt.Errorf("--hang-budget %v: must be positive, for example 30s, or 0 to wait forever", c.HangBudget)
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return fmt.Errorf("/dev/fuse is needed (load the kernel module with: modprobe fuse): %w", err)
	}
	return nil
}
