// Package status defines the JSON that a sidecar serves on /status and that `remora status -o json`
// prints. Keys are always present unless marked omitempty. Sizes are integers in bytes.
package status

import (
	"time"

	"github.com/remora-storage/remora/volume/report"
)

// Volume states.
const (
	Pending    = "Pending"    // no sidecar has opened the volume yet
	Restoring  = "Restoring"  // a new volume is being restored from the bucket
	Recovering = "Recovering" // the journal is being replayed
	Mounted    = "Mounted"    // the sidecar is serving requests
	Offline    = "Offline"    // the volume's sidecar is not running
	Damaged    = "Damaged"    // acknowledged data is corrupt; an administrator must intervene
	Failed     = "Failed"     // the volume could not be opened, or stopped after a disk error
	// MajorityLost means that a majority of disks is permanently lost, so the remaining replica may
	// be incomplete. An administrator must accept the loss.
	MajorityLost = "MajorityLost"
)

// Replica states.
const (
	InSync     = report.InSync
	Syncing    = report.Syncing
	Rebuilding = report.Rebuilding
	Lost       = report.Lost
	Missing    = report.Missing
	Unknown    = report.Unknown
)

type (
	// Hosted is the status of one replica, as reported by the process that serves it.
	Hosted = report.Hosted
	// CatchUp is the progress of a replica that is not in sync.
	CatchUp = report.CatchUp
	// Download is the progress of a lazy restore.
	Download = report.Download
	// Log is the progress of shipping a volume's log to the bucket.
	Log = report.Log
)

// Replica roles.
const (
	Voter   = "voter"
	Learner = "learner"
	Witness = "witness" // a voter that stores log records but no content
	Leaving = "leaving" // a voter that is being replaced
)

// Report is the output of `remora status -o json`.
type Report struct {
	Pods []Pod `json:"pods"`
}

// Pod is one pod and the volumes that its sidecar serves. A keeper has no volumes.
type Pod struct {
	Name    string   `json:"name"`
	Node    string   `json:"node"`
	PID     *int     `json:"pid"` // process ID of the sidecar; null if none runs
	Volumes []Volume `json:"volumes"`
	// Hosted lists the replicas of replicated volumes that the process serves, including those of
	// its own volumes.
	Hosted []Hosted `json:"hosted"`
	// Owned lists the volumes that the process serves to remote mounts, with their state in the bucket.
	Owned []Volume `json:"owned,omitempty"`
	// Lacks lists features that the node cannot provide to the pod, each as a sentence with the
	// fix.
	Lacks []string `json:"lacks,omitempty"`
	// Error says why a client got no status from the sidecar. The pod's volumes are then unknown.
	Error string `json:"-"`
}

// Volume is the status of one volume of a pod, as reported by its owner.
type Volume struct {
	Name           string    `json:"name"`           // volume name in the pod spec
	Volume         string    `json:"volume"`         // name of the Volume object
	Mount          string    `json:"mount"`          // mount point
	State          string    `json:"state"`          // one of the volume states
	Epoch          uint64    `json:"epoch"`          // epoch of the current owner
	AppliedIndex   uint64    `json:"appliedIndex"`   // last log index applied by the owner
	CommittedIndex uint64    `json:"committedIndex"` // last log index on a quorum of disks
	Size           uint64    `json:"size"`           // capacity in bytes
	Used           uint64    `json:"used"`           // bytes of content
	Replicas       []Replica `json:"replicas"`       // one entry for each desired replica
	// Durability and DirectIO are the values in effect, which can differ from those of the current
	// class. They are empty until the volume is mounted.
	Durability string `json:"durability,omitempty"` // fsync or write
	DirectIO   string `json:"directIO,omitempty"`   // serial or concurrent
	// Remote is set for a remote mount of a shared volume. OwnerError then says why the sidecar is not
	// connected to the owner, if it is not.
	Remote     bool   `json:"remote,omitempty"`
	OwnerError string `json:"ownerError,omitempty"`
	// InBucket is how many bytes of Used are only in the bucket, not on the disk of the pod's node.
	InBucket uint64 `json:"inBucket,omitempty"`
	// Tiering is set if the volume evicts, or is being restored lazily.
	Tiering *Tiering `json:"tiering,omitempty"`
	// Download is set until the replica on the pod's node has the content of a lazy restore.
	Download *Download `json:"download,omitempty"`
	// BucketOutage is set while requests to the bucket are failing.
	BucketOutage *Outage `json:"bucketOutage,omitempty"`
	// BucketScrub is set while the process verifies the volume's packs in the bucket.
	BucketScrub *report.BucketScrub `json:"bucketScrub,omitempty"`
	// SnapshotError is the upload error of the oldest pending snapshot.
	SnapshotError string `json:"snapshotError,omitempty"`
	// Log is set if the class enables log shipping.
	Log *Log `json:"log,omitempty"`

	Block *Block `json:"block,omitempty"` // set for an open block volume
}

// Outage describes an ongoing period in which requests fail.
type Outage struct {
	Since time.Time `json:"since"`
	Error string    `json:"error"` // error of the most recent request
}

// Block describes the device of a block volume. For such a volume, Volume.Used counts the bytes
// that were written to the device and not discarded.
type Block struct {
	FSType    string `json:"fsType"`    // ext4, xfs, or none for a raw device
	Discarded uint64 `json:"discarded"` // bytes that trims have freed since the sidecar started
}

// Replica is the status of one member of a volume's replica group.
type Replica struct {
	ID         string `json:"id"`
	Pod        string `json:"pod"`
	Node       string `json:"node"`
	Role       string `json:"role"`
	State      string `json:"state"` // one of the replica states, Offline or Damaged
	MatchIndex uint64 `json:"matchIndex"`
	Missing    uint64 `json:"missing"`           // bytes still to be rebuilt; 0 if none or unknown
	Witness    bool   `json:"witness,omitempty"` // the member stores log records but no content
	Kept       uint64 `json:"kept,omitempty"`    // bytes of records that a witness retains
	Full       bool   `json:"full,omitempty"`    // the disk has no space for further writes

	CatchUp *CatchUp `json:"catchUp,omitempty"` // set while the replica is out of sync and progress is known
	// DiskPath is the mount point of the replica's disk. It is empty for the node's data directory.
	DiskPath string `json:"diskPath,omitempty"`
}
