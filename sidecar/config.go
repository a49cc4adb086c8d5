// Package sidecar is the process that runs in each application pod and serves the pod's volumes.
// The same code runs as a keeper, which has no volumes of its own and only serves replicas for
// other pods.
//
// This package is the composition root: it connects the packages below, opens and mounts each
// volume, serves the HTTP API and shuts everything down in order.
//
//   - internal/binding binds a volume to its Volume object and encryption key.
//   - internal/restorer restores new volumes from snapshots.
//   - internal/host serves the replicas on this node, in the disk directories of internal/disks.
//   - internal/backup connects replicas to the bucket.
//   - internal/clusterview caches what the node plugin reports about the cluster.
//
// The holder is the process that creates a FUSE mount and keeps its file descriptor open across
// sidecar restarts. The owner is the one sidecar that may write to a volume, and each owner writes
// under a new epoch number.
//
// The sidecar guarantees that an existing volume is never initialized again, and that no request is
// served before the volume's log has recorded the new owner. It exits as soon as its mounts have no
// holder.
package sidecar

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/fsgroup"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/tiering/bucket/connect"
	"github.com/remora-storage/remora/webhook/spec"
)

// A sidecar's mode determines which process creates its mounts.
const (
	ModeDev  = "dev"  // `remora dev` creates the mounts
	ModeNode = "node" // the node plugin creates the mounts; the sidecar uses the pod's socket
	// ModePrivileged is like ModeNode, but `remora hold` in the same container replaces the node
	// plugin.
	ModePrivileged = "privileged"
)

// Config configures a sidecar. It contains only the settings that the injector puts into the pod.
type Config struct {
	Mode      string        // ModeDev, ModeNode or ModePrivileged
	Pod       string        // name of the pod
	Namespace string        // namespace of the pod, which is also the tenant
	PodUID    string        // UID of the pod
	Node      string        // name of the node
	Volumes   []spec.Volume // the pod's annotated volumes; none for a keeper
	Claims    bool          // also serve the pod's claims, which the node plugin lists; for ModeNode
	Keeper    bool          // serve only replicas of other pods' volumes
	// StandIn lists volumes of a pod whose own sidecar is gone for good. The process serves only these,
	// and mounts no disk, so that the node plugin can write them back.
	StandIn []string
	// Identity is the file:DIR of the certificate for connections to other nodes. In dev mode, a
	// sidecar without it can serve only single-replica volumes.
	Identity  string
	Disks     string // parent of the tenant's disk directories on this node
	Authority string // the Volume store: file:DIR in dev mode, otherwise unix:PATH
	Keys      string // the encryption keys: file:DIR in dev mode, otherwise unix:PATH
	Holder    string // unix:PATH of the process that holds the mounts
	Listen    string // unix:PATH or HOST:PORT for /readyz, /status and /metrics
	NoResend  bool   // behave as on a kernel without FUSE_NOTIFY_RESEND; for tests
	// DirectWrites is for tests: behave as on a kernel whose writeback erases appends.
	DirectWrites bool
	// InlineManifestBytes is the size above which a manifest is paged; 0 means the format's limit.
	InlineManifestBytes int64
	// SpareProcessors means that GOMAXPROCS exceeds the number of CPUs, so that a busy process can
	// use a scheduler P to keep the Go runtime from polling.
	SpareProcessors bool
	// Ask is the command line of a helper process that makes the kernel write back memory-mapped
	// data (see session.Ask). If Ask is nil, the sidecar does that itself.
	Ask          []string
	SegmentBytes int64         // segment size of a new journal; 0 means 16 MiB
	RebuildRate  v1alpha1.Rate // for volumes that set no rate; empty means 200Mi
	// WitnessBytes limits the records that a witness retains for an unavailable replica. 0 means
	// 256 MiB.
	WitnessBytes int64
	Bucket       connect.Config // bucket for snapshots; an empty URL disables them
	Logger       *slog.Logger   // required

	// FSGroup and FSGroupPolicy are the pod's fsGroup and fsGroupChangePolicy. Both are zero if the
	// pod has no fsGroup.
	FSGroup       uint32
	FSGroupPolicy fsgroup.Policy

	// Telemetry configures the export of spans. It may set the service name and resource
	// attributes; the sidecar fills in the rest.
	Telemetry telemetry.Config

	// Peers and Token are set only for a keeper in a cluster. Peers accepts the connections of the
	// tenant's other processes, and Token authenticates the keeper to the node plugin.
	Peers net.Listener
	Token string

	// names maps the pod's volume names to the Volume objects that the node plugin has chosen. A
	// volume without an entry uses the name <volume>-<pod>.
	names   map[string]string
	claims  []podsocket.Claim
	guestOf []string // names of the claims' Volumes that another pod's sidecar serves

	fs   disk.FS
	rand io.Reader
	now  func() time.Time
}

// withDefaults validates the Config and returns a copy with defaults filled in.
func (c Config) withDefaults() (Config, error) {
	var errs []error
	need := func(flag, value, what string) {
		if value == "" {
			errs = append(errs, fmt.Errorf("%s (%s) is missing; it is normally set by `remora inject`", flag, what))
		}
	}
	need("POD_NAME", c.Pod, "the pod's name")
	need("POD_NAMESPACE", c.Namespace, "the pod's namespace")
	need("NODE_NAME", c.Node, "the node's name")
	need("--disks", c.Disks, "the parent of the tenant's disk directories")
	switch {
	case c.Keeper && len(c.Volumes) > 0:
		errs = append(errs, errors.New("--keeper and --volume are mutually exclusive: a keeper mounts no volumes"))
	case c.Keeper && c.Mode != ModeDev && c.Peers == nil:
		errs = append(errs, fmt.Errorf("--keeper with --mode %q; allowed: dev "+
			"(in a cluster, use `remora keeper` instead)", c.Mode))
	case c.Keeper && c.Mode == ModeDev && c.Identity == "":
		errs = append(errs, errors.New("--keeper requires --identity=file:DIR: "+
			"a keeper needs a certificate to connect to other sidecars"))
	case c.Claims && (c.Keeper || c.Mode != ModeNode):
		errs = append(errs, fmt.Errorf("--claims with --mode %q; allowed: node, without --keeper", c.Mode))
	case !c.Keeper && !c.Claims && len(c.Volumes) == 0:
		errs = append(errs, errors.New("--volume is missing: at least one volume is required"))
	}
	where := "file:DIR"
	switch c.Mode {
	case ModeDev:
	case ModeNode, ModePrivileged:
		where = "unix:PATH"
		need("POD_UID", c.PodUID, "the pod's UID")
	default:
		errs = append(errs, fmt.Errorf("--mode %q; allowed: dev, node, privileged", c.Mode))
	}
	for _, f := range []struct{ flag, value, allowed string }{
		{"--authority", c.Authority, where}, {"--keys", c.Keys, where}, {"--holder", c.Holder, "unix:PATH"}, {"--identity", c.Identity, "file:DIR"},
	} {
		if f.value == "" && (f.flag == "--identity" || c.Keeper && f.flag == "--holder") {
			continue
		}
		if want := strings.TrimSuffix(f.allowed, "DIR"); !strings.HasPrefix(f.value, strings.TrimSuffix(want, "PATH")) {
			errs = append(errs, fmt.Errorf("%s %q; allowed: %s", f.flag, f.value, f.allowed))
		}
	}
	for _, v := range c.Volumes {
		if v.Replicas > 1 && c.Identity == "" && c.Mode != ModeNode {
			errs = append(errs, fmt.Errorf("--volume %s: replicas=%d requires --mode node, "+
				"or --mode dev with --identity=file:DIR; otherwise use replicas=1", v.Name, v.Replicas))
		}
	}
	if c.SegmentBytes == 0 {
		c.SegmentBytes = 16 << 20
	}
	c.fs, c.rand, c.now = disk.OS, rand.Reader, time.Now
	if !c.inCluster() { // in a cluster the parent is read-only, and the node plugin creates the directories
		errs = append(errs, checkWritable(c.Disks))
	}
	return c, errors.Join(errs...)
}

// inCluster reports whether mounts, Volume objects and keys come through the pod's socket, which is
// the case in every mode except dev.
func (c *Config) inCluster() bool { return c.Mode == ModeNode || c.Mode == ModePrivileged }

// checkWritable creates dir if necessary and verifies that files can be created in it.
func checkWritable(dir string) error {
	if dir == "" {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("--disks %s: cannot create the directory: %w", dir, err)
	}
	f, err := os.CreateTemp(dir, ".writable-*")
	if err != nil {
		return fmt.Errorf("--disks %s: is not writable by uid %d: %w", dir, os.Getuid(), err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// volumeName returns the name of the Volume object for one of the pod's volumes.
func (c *Config) volumeName(v spec.Volume) string {
	if v.SharedVolume != "" {
		return v.SharedVolume
	} else if name, ok := c.names[v.Name]; ok {
		return name
	}
	return v.Name + "-" + c.Pod
}

// diskPath returns the path of the named disk directory.
func (c *Config) diskPath(name string) string { return filepath.Join(c.Disks, name) }

// relayed reports whether buckets are reached through the node's keeper.
func (c *Config) relayed() bool {
	hasBucket := func(v spec.Volume) bool { return v.Bucket.Class != "" && !v.Remote }
	return c.Mode == ModeNode && (c.Keeper || slices.ContainsFunc(c.Volumes, hasBucket))
}

// owns reports whether the named Volume belongs to this pod, or will after a takeover.
func (c *Config) owns(volume string) bool {
	return slices.Contains(c.guestOf, volume) ||
		slices.ContainsFunc(c.Volumes, func(v spec.Volume) bool { return !v.HasRemoteMount() && c.volumeName(v) == volume })
}

// keyDir returns the directory of the key files in dev mode.
func (c *Config) keyDir() string { return strings.TrimPrefix(c.Keys, "file:") }
