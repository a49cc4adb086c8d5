package podsocket

import (
	"context"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// View holds everything that a sidecar or keeper in a cluster needs to know to serve its replicas.
type View struct {
	Version string     `json:"version"` // changes whenever another field changes
	Volumes []Assigned `json:"volumes"`
	// Parked and Left list the other replicas in the process's disk directories. Parked replicas
	// may be needed again, and each appears as the only member of its volume. Left holds the
	// health.ReplicaKey of replicas that will never be needed again.
	Parked []Assigned `json:"parked,omitempty"`
	Left   []string   `json:"left,omitempty"`
	// Keepers holds the addresses of the keepers on the volumes' other nodes, by node name. While a
	// replica changes disks, it includes this node.
	Keepers     map[string]string `json:"keepers,omitempty"`
	Certificate string            `json:"certificate,omitempty"` // PEM, including the private key
	Roots       string            `json:"roots,omitempty"`       // PEM: the CAs of the volumes' nodes
	Requests    []Request         `json:"requests,omitempty"`
	// Shared holds, for each shared volume that the pod mounts, the addresses of the keepers that could own it.
	Shared map[string][]string `json:"shared,omitempty"`
	// Tenants lists the tenants that need a keeper process. The keeper's parent process, which
	// starts those processes, receives only this list and Disks.
	Tenants []string `json:"tenants,omitempty"`
	// Disks lists the node's usable disks other than the root, for the keeper's parent process.
	Disks []string `json:"disks,omitempty"`
	// KeepFree overrides Pod.KeepFree for disk directories, by name.
	KeepFree map[string]int64 `json:"keepFree,omitempty"`
	// OverShare holds the disk directories whose tenant has used up its share of their disk.
	OverShare map[string]bool `json:"overShare,omitempty"`
	// BackgroundRate is the bytes per second for the process's rebuilds, scrubs and uploads together.
	// Zero means no limit.
	BackgroundRate int64 `json:"backgroundRate,omitempty"`
	// DiskFormat is the format to which the process converts its disk directories. Zero means that they
	// keep their format.
	DiskFormat diskdir.Format `json:"diskFormat,omitempty"`
	// APIServers lists the IP addresses of the API server, whose pod proxy may read the sidecar's status.
	APIServers []string `json:"apiServers,omitempty"`
	// MountLost means that a container of the pod has a mount or a raw device that will never work again.
	MountLost bool `json:"mountLost,omitempty"`
}

// Assigned is a volume whose replica on this node the process must serve.
type Assigned struct {
	v1alpha1.Volume
	Disk   string `json:"disk"`             // disk directory that holds or will hold the replica
	Verify string `json:"verify,omitempty"` // value of v1alpha1.AnnotationVerify
	// NextDisk is the directory of the new replica while a keeper's replica changes disks.
	NextDisk string `json:"nextDisk,omitempty"`

	RebuildRate v1alpha1.Rate `json:"rebuildRate,omitempty"` // from the Volume's spec

	Cold   v1alpha1.ColdStatus `json:"cold,omitzero"`   // from the Volume's status
	Limits v1alpha1.IOLimits   `json:"limits,omitzero"` // from the Volume's status

	BucketScrub v1alpha1.BucketScrub `json:"bucketScrub,omitzero"` // from the Volume's status
	Zones       map[string]string    `json:"zones,omitempty"`      // from the Volume's status

	// Share is the bytes per second that the volume may write while its disk on this node is
	// saturated. Zero means no limit.
	Share int64 `json:"share,omitempty"`
	// Smooth means that the replica must avoid bursts of disk I/O, because they delay other tenants.
	Smooth bool `json:"smooth,omitempty"`
	// DiskFailed means that the disk of a pod's replica has failed the node's probe.
	DiskFailed bool `json:"diskFailed,omitempty"`
	// CloneOf names the volume from whose local replica a keeper must create this volume's first one.
	CloneOf string `json:"cloneOf,omitempty"`
	// Site is the ID of this cluster, once the volume's catalog may name it.
	Site string `json:"site,omitempty"`
}

// Task returns the keeper's work for the volume's operation.
func (a *Assigned) Task() volume.Task {
	task, _ := volume.TaskOf(&a.Volume, a.CloneOf)
	return task
}

// Disks returns the disk directories of the volume that the process serves.
func (a *Assigned) Disks() []string {
	if a.NextDisk == "" {
		return []string{a.Disk}
	}
	return []string{a.Disk, a.NextDisk}
}

// ReplicaHandler is a Handler that also supports volumes with replicas on other nodes.
type ReplicaHandler interface {
	Handler
	// Watch returns the view when its version differs from the given version, or after a timeout.
	Watch(ctx context.Context, version string) (View, error)
	// Report receives a process's report on the health of its replicas.
	Report(health.Process)
}

// InZoneOf reports whether a member is known to be in the same zone as a node.
func (a Assigned) InZoneOf(node, member string) bool {
	m := a.Member(member)
	if m == nil {
		return false
	}
	own, ownKnown := a.Zones[node]
	other, known := a.Zones[m.Node]
	return len(a.Zones) == 0 || ownKnown && known && own == other
}
