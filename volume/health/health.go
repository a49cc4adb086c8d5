// Package health defines the replica reports that sidecars and keepers send to their node plugin,
// and that node plugins serve to the controller. The reports change too often for the API server
// and are never persisted.
package health

import (
	"time"

	"github.com/remora-storage/remora/volume/report"
)

// Every is the longest interval between two reports of a process. A report is valid for Expiry.
const (
	Every  = 2 * time.Second
	Expiry = 3 * Every
)

// A node plugin serves its report over TLS on Port, at Path.
const (
	Port = 9444
	Path = "/health"
)

// Replica is the report about one replica. State is report.Missing if the replica's directory is
// not on the node.
type Replica struct {
	report.Hosted
	Behind  uint64   `json:"behind,omitempty"` // log entries that are not yet applied
	Used    uint64   `json:"used,omitempty"`   // bytes of content; set by the owner only
	Format  int      `json:"format,omitempty"` // newest format version that the process reads
	Verdict *Verdict `json:"verdict,omitempty"`
	Log     *Log     `json:"log,omitempty"` // set by the owner if the class enables log shipping
	// BucketScrub is set by the replica that verifies the volume's packs.
	BucketScrub *report.BucketScrub `json:"bucketScrub,omitempty"`
	// Usage is reported with the owner's replica while the volume is mounted.
	Usage Usage `json:"usage,omitzero"`
	// Size is the volume size, in bytes, to which the owner has grown the mounted file system.
	Size int64 `json:"size,omitempty"`
	// Settings is reported with the owner's replica once the volume is mounted. Older releases omit it.
	Settings *Settings `json:"settings,omitempty"`
	// Recalled means that the replica evicts nothing, and has no data that is only in the bucket.
	Recalled bool `json:"recalled,omitempty"`
	// Independent means that the replica has all of its blocks, on disk or in the volume's own
	// snapshots, and does not read a snapshot that the volume was restored from.
	Independent bool `json:"independent,omitempty"`
	// Written is the bytes of records that the replica has committed since it was opened. Only the
	// node plugin receives it.
	Written int64 `json:"written,omitempty"`
	// Obstacles is nil if there are none.
	Obstacles *Obstacles `json:"obstacles,omitempty"`
}

// Log is the progress of log shipping. It is report.Log without the messages, which may contain
// tenants' names.
type Log struct {
	Since   int64 `json:"since,omitempty"` // Unix time, in seconds
	Until   int64 `json:"until,omitempty"`
	Gap     bool  `json:"gap"`
	Failing bool  `json:"failing"`
	// Fenced means that the owner acknowledges no writes, because it cannot confirm that its site is active.
	Fenced bool `json:"fenced,omitempty"`
}

// Verdict is the result of a verification requested with v1alpha1.AnnotationVerify.
type Verdict struct {
	Request  string   `json:"request"`
	Index    uint64   `json:"index"`
	Same     bool     `json:"same"`
	Healed   int64    `json:"healed"`             // number of repaired blocks
	Problems []string `json:"problems,omitempty"` // one sentence for each problem
}

// Process is the report of a sidecar or a keeper.
type Process struct {
	Replicas []Replica `json:"replicas"`
	// Silent is the time since the last message from each node that shares a replica group with the
	// process.
	Silent map[string]time.Duration `json:"silent,omitempty"`
	// Isolated explains why a sidecar cannot reach any of its keepers.
	Isolated string `json:"isolated,omitempty"`
	// Background is the bytes that the process's rebuilds, scrubs and uploads have transferred.
	Background int64 `json:"background,omitempty"`
	// Remote is the usage of the volumes of which a sidecar has remote mounts, by volume.
	Remote map[string]Usage `json:"remote,omitempty"`
	// Throttled is the percentage of the last minute's scheduling periods in which the process's container
	// reached its CPU limit.
	Throttled int       `json:"throttled,omitempty"`
	Blocked   []Blocked `json:"blocked,omitempty"`
}

// NotableThrottling is the value of Process.Throttled from which users are warned.
const NotableThrottling = 10

// MinShare is the lowest rate, in bytes per second, to which a saturated disk limits a volume.
const MinShare = 1 << 20

// Node is the report of a node plugin. It contains IDs and numbers, but no name that a tenant
// chose.
type Node struct {
	Keeper   bool               `json:"keeper"`   // a keeper is running
	Free     int64              `json:"free"`     // bytes still available to volumes
	Replicas map[string]Replica `json:"replicas"` // keyed by ReplicaKey
	// Silent is the minimum of Process.Silent over the keepers on the node.
	Silent  map[string]time.Duration `json:"silent,omitempty"`
	Volumes []string                 `json:"volumes"`        // IDs of all volumes with data on the node
	Disk    DiskFault                `json:"disk,omitempty"` // empty while the data disk is healthy
	// Disks lists the disks for new replicas. Free is the largest free space among them, and Disk is
	// the fault of the data directory, which holds the node's own state in any case.
	Disks []Disk `json:"disks,omitempty"`
	// Unlisted is the data directory, if Disks omits it. Its existing replicas can still grow.
	Unlisted *Disk `json:"unlisted,omitempty"`
	// KeyService means that the plugin can read volume keys that a key service has wrapped.
	KeyService bool `json:"keyService,omitempty"`
	// Throttled has Process.Throttled of each sidecar for which it is notable, by the UID of its pod.
	Throttled map[string]int `json:"throttled,omitempty"`
	// Remote has Process.Remote of the sidecars, by volume ID.
	Remote map[string]Usage `json:"remote,omitempty"`
	// LostDevices has the UIDs of the pods with a raw device or a mount that has failed for good.
	LostDevices []string  `json:"lostDevices,omitempty"`
	Blocked     []Blocked `json:"blocked,omitempty"`
}

// ReplicaKey identifies a replica uniquely on a node. The replica ID alone is not enough, because a
// tenant's sidecar chooses it.
func ReplicaKey(volumeID, replica string) string { return volumeID + "/" + replica }

// Replica returns the entry of Replicas with the ReplicaKey of its arguments. It does not allocate
// that key, because the controller looks up every replica of the cluster in each pass.
func (n *Node) Replica(volumeID, replica string) Replica {
	var buf [96]byte
	return n.Replicas[string(append(append(append(buf[:0], volumeID...), '/'), replica...))]
}
