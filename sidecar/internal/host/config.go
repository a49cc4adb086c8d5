package host

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/authority"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/internal/replication/transport"
	"github.com/remora-storage/remora/sidecar/internal/clusterview"
	"github.com/remora-storage/remora/sidecar/internal/disks"
	"github.com/remora-storage/remora/sidecar/internal/pace"
	"github.com/remora-storage/remora/telemetry"
	transition "github.com/remora-storage/remora/volume"
)

// Config configures a Host.
type Config struct {
	Tenant string // namespace whose volumes are served
	Node   string // node that runs this process
	Pod    string // pod that runs this process
	Keeper bool   // the process serves only replicas of other pods' volumes

	// Owns reports whether the named Volume belongs to this pod.
	Owns func(volume string) bool

	Objects Objects            // the Volume store
	Cluster *clusterview.Cache // the node plugin's view; nil in dev mode
	Disks   *disks.Set         // the caller closes the Set after the Host
	KeyDir  string             // directory of the key files in dev mode

	Networked bool         // the process has a certificate and can connect to peers
	Identity  string       // file:DIR of the certificate in dev mode
	Listener  net.Listener // incoming peer connections of a keeper in a cluster; otherwise nil

	RebuildRate  v1alpha1.Rate // for volumes that set no rate; empty means the default
	WitnessBytes int64         // records that a witness retains for an unavailable replica; 0 means the default
	QueueBytes   int           // see transport.Config

	// Background paces rebuilds and scrubs. The Host sets its rate. It may be nil.
	Background *pace.Background

	// Attach is called with each data replica that has been opened, before the replica is used.
	// Witnesses and parked replicas are skipped.
	Attach func(*replication.Group, *v1alpha1.Volume, *diskdir.Replica, *seal.Keys)
	// Shared, if not nil, is called regularly with the shared volumes that have or need a replica here.
	Shared func(volumes []string)
	// SharedTrace returns the span recorder for a replica of a shared volume. It may be nil.
	SharedTrace func(*v1alpha1.Volume) *telemetry.VolumeRecorder
	// ServeRemote serves the connection of a remote mount; see transport.Config.ServeStream.
	ServeRemote func(context.Context, transport.Stream)
	// Advise adds the command that fixes an error to its message, before the error is shown.
	Advise func(error) error

	Trace    *telemetry.Recorder   // may be nil
	Registry prometheus.Registerer // receives the metrics of the transport
	FS       disk.FS
	Rand     io.Reader
	Logger   *slog.Logger
}

// Objects is the store of the tenant's Volume objects.
type Objects interface {
	authority.GetUpdater
	List(ctx context.Context) ([]v1alpha1.Volume, error)
}

// watcher is implemented by an Objects store that can notify of changes.
type watcher interface {
	Watch(ctx context.Context, changed func()) error
}

// concerns reports whether a replicated volume has or needs a member on this node.
func (c *Config) concerns(o *v1alpha1.Volume) bool {
	here := func(m v1alpha1.Member) bool { return m.Node == c.Node }
	return o.UsesReplicaGroup() && (slices.Contains(o.Nodes, c.Node) || slices.ContainsFunc(o.Members, here))
}

// witnessHere reports whether the volume's witness belongs on this node.
func (c *Config) witnessHere(o *v1alpha1.Volume) bool { return o.Witness == c.Node }

// changesDisk reports whether this process must replace a member with one in another disk directory.
func (c *Config) changesDisk(o *v1alpha1.Volume, m *v1alpha1.Member) bool {
	if old, next := transition.DiskChange(o, c.Node); c.Cluster == nil || old != m || next != nil {
		return false
	}
	next := c.Cluster.Assigned(o.Name).NextDisk
	return next != "" && next != m.Disk
}

// hostDisk returns the name of the disk directory for a new replica of the volume. In a cluster the
// node plugin assigns the directory. In dev mode it is the first directory that is not corrupt.
func (c *Config) hostDisk(o *v1alpha1.Volume) string {
	if c.Cluster != nil && c.Keeper {
		a := c.Cluster.Assigned(o.Name)
		return cmp.Or(a.NextDisk, a.Disk)
	}
	if c.Cluster != nil {
		return o.AssignedDisk
	}
	for n := 0; ; n++ {
		if name := fmt.Sprintf("disk-%d", n); c.Disks.Corruption(name) == nil {
			return name
		}
	}
}

// rebuildRate returns the Volume's rebuild rate, or the default of this process if the Volume sets
// none.
func (c *Config) rebuildRate(volume string) v1alpha1.Rate {
	if c.Cluster == nil {
		return c.RebuildRate
	}
	return cmp.Or(c.Cluster.Assigned(volume).RebuildRate, c.RebuildRate)
}

// paceBackground blocks until background work may transfer another n bytes.
func (c *Config) paceBackground(ctx context.Context, n int64) {
	if c.Background != nil {
		c.Background.Pace(ctx, n)
	}
}
