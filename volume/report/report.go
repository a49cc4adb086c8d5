// Package report defines what a sidecar reports about a replica. The types are part of the JSON of
// package sidecar/status and of the node reports of package health.
package report

import "time"

// Replica states.
const (
	InSync     = "InSync"
	Syncing    = "Syncing"    // the replica is behind or has missing blocks
	Rebuilding = "Rebuilding" // a state transfer is replacing corrupt or outdated metadata
	Lost       = "Lost"       // the replica's disk is permanently lost
	Missing    = "Missing"    // the replica was removed and has no replacement yet
	Unknown    = "Unknown"    // the process that reports has no report from the replica
)

// Hosted is the status of one replica, as reported by the process that serves it.
type Hosted struct {
	Volume    string `json:"volume"` // name of the Volume object
	ID        string `json:"id"`
	Disk      string `json:"disk"`
	Role      string `json:"role"`
	State     string `json:"state"`          // one of the replica states
	Leader    string `json:"leader"`         // replica ID of the Raft leader; empty if unknown
	Term      uint64 `json:"term"`           // current Raft term
	Applied   uint64 `json:"applied"`        // last log index applied to the store
	Committed uint64 `json:"committed"`      // last log index known to be on a quorum
	Last      uint64 `json:"last"`           // last index in the replica's log
	LastTerm  uint64 `json:"lastTerm"`       // Raft term of the entry at Last
	Missing   uint64 `json:"missing"`        // bytes still to be rebuilt
	Kept      uint64 `json:"kept,omitempty"` // bytes of records that a witness retains
	Full      bool   `json:"full,omitempty"` // the disk has no space for further writes
	Error     string `json:"error"`          // why the replica is not served; empty if it is

	CatchUp *CatchUp `json:"catchUp,omitempty"` // set while the replica is out of sync and progress is known
	// Complete means that the replica has every block, on its disk or in a snapshot that it has pinned.
	Complete bool `json:"complete,omitempty"`
	// Download is set until a lazily restored replica has downloaded its content.
	Download *Download `json:"download,omitempty"`
}

// Log is the progress of shipping a volume's log to the bucket.
type Log struct {
	Since  time.Time `json:"since,omitzero"` // start of the gapless range that ends at Until
	Until  time.Time `json:"until,omitzero"` // newest restorable point in time since the sidecar started
	Queued uint64    `json:"queued"`         // bytes waiting for upload
	Gap    string    `json:"gap"`            // why current writes are not being shipped; empty if they are
	Gaps   uint64    `json:"gaps"`           // number of gaps since the sidecar started
	Error  string    `json:"error"`          // error of the upload that is being retried
	// Superseded means that writes fail, because a standby was promoted in place of this site.
	Superseded bool `json:"superseded,omitempty"`
}
