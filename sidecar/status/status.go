// Package status holds the JSON that a sidecar answers on /status and that `remora status -o json` prints. Every key is
// always present; sizes are integers in bytes.
package status

import (
	"time"

	"github.com/remora-storage/remora/volume/report"
)

// Volume states.
const (
	Pending    = "Pending"    // no sidecar has opened it yet
	Restoring  = "Restoring"  // a new volume gets its content from the bucket
	Recovering = "Recovering" // the journal is being replayed
	Mounted    = "Mounted"    // requests are answered
	Offline    = "Offline"    // its sidecar is not running
	Damaged    = "Damaged"    // acknowledged data cannot be read: needs an explicit word
	Failed     = "Failed"     // the sidecar refused to open it, or stopped after an error of the disk
	// MajorityLost: too many disks are gone for good, and nobody knows whether what is left is everything: needs an explicit word.
	MajorityLost = "MajorityLost"
)

// Replica states.
const (
	InSync     = report.InSync
	Syncing    = report.Syncing
	Rebuilding = report.Rebuilding
	Lost       = report.Lost
	Missing    = report.Missing
)

type (
	// Hosted is the status of one replica, as reported by the process that serves it.
	Hosted = report.Hosted
	// CatchUp is the progress of a replica that is not in sync.
	CatchUp = report.CatchUp
	// Log is the progress of shipping a volume's log to the bucket.
	Log = report.Log
)

// Replica roles.
const (
	Voter   = "voter"
	Learner = "learner"
	Witness = "witness" // a voter that keeps records and no content
	Leaving = "leaving" // a voter until another has taken its place
)

// Report is the answer of `remora status -o json`.
type Report struct {
	Pods []Pod `json:"pods"`
}

// Pod is one pod and the volumes that its sidecar serves. A keeper has no volumes.
type Pod struct {
	Name    string   `json:"name"`
	Node    string   `json:"node"`
	PID     *int     `json:"pid"` // of the sidecar; null while none runs
	Volumes []Volume `json:"volumes"`
	Hosted  []Hosted `json:"hosted"` // replicas of volumes with several copies that it serves, its own volumes' among them
	// Lacks is what the node cannot do for the pod, and what to change, a sentence each.
	Lacks []string `json:"lacks,omitempty"`
}

// Volume is one volume of a pod, as its owner sees it.
type Volume struct {
	Name           string    `json:"name"`           // the pod's volume
	Volume         string    `json:"volume"`         // the Volume object
	Mount          string    `json:"mount"`          // where it is mounted, or should be
	State          string    `json:"state"`          // one of the volume states
	Epoch          uint64    `json:"epoch"`          // which owner
	AppliedIndex   uint64    `json:"appliedIndex"`   // last log position in the owner's state
	CommittedIndex uint64    `json:"committedIndex"` // last log position on a majority of disks
	Size           uint64    `json:"size"`           // limit, bytes
	Used           uint64    `json:"used"`           // bytes of content
	Replicas       []Replica `json:"replicas"`       // as many as the class has
	// InBucket is how many bytes of Used are not on the disk of the pod's node, but in the bucket.
	InBucket uint64 `json:"inBucket,omitempty"`
	// BucketOutage is there while requests to the bucket fail.
	BucketOutage *Outage `json:"bucketOutage,omitempty"`
	// SnapshotError is why the upload of the oldest waiting snapshot has failed.
	SnapshotError string `json:"snapshotError,omitempty"`
	// Log is there if the class has ship.
	Log *Log `json:"log,omitempty"`

	Block *Block `json:"block,omitempty"` // of a block volume that is open
}

// Outage is a time in which requests fail.
type Outage struct {
	Since time.Time `json:"since"`
	Error string    `json:"error"` // of the last one
}

// Block is the disk of a block volume. Its volume's Used is what was written to it and not discarded.
type Block struct {
	FSType    string `json:"fsType"`    // ext4 or xfs
	Discarded uint64 `json:"discarded"` // bytes that trims have freed since the sidecar started
}

// Replica is one copy of a volume on one disk.
type Replica struct {
	ID         string `json:"id"`
	Pod        string `json:"pod"`
	Node       string `json:"node"`
	Role       string `json:"role"`
	State      string `json:"state"` // one of the replica states, Offline or Damaged
	MatchIndex uint64 `json:"matchIndex"`
	Missing    uint64 `json:"missing"`           // bytes that are still to come; 0: none, or not known
	Witness    bool   `json:"witness,omitempty"` // it is no copy: it keeps records
	Kept       uint64 `json:"kept,omitempty"`    // bytes of them
	Full       bool   `json:"full,omitempty"`    // its disk has no space for further writes

	CatchUp *CatchUp `json:"catchUp,omitempty"` // while it is not in sync, and progress is known
}
