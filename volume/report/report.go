// Package report defines what a sidecar reports about a replica. The types are part of the JSON of
// package sidecar/status and of the node reports of package health.
package report

import "time"

// Replica states.
const (
	InSync     = "InSync"
	Syncing    = "Syncing"    // is behind, or lacks blocks
	Rebuilding = "Rebuilding" // its metadata is being replaced by a peer's: it was damaged, or too far behind
	Lost       = "Lost"       // its disk is gone for good
	Missing    = "Missing"    // it was given up, and no other one is there yet
)

// Hosted is one replica as the process that serves it sees it.
type Hosted struct {
	Volume    string `json:"volume"` // the Volume object
	ID        string `json:"id"`
	Disk      string `json:"disk"`
	Role      string `json:"role"`
	State     string `json:"state"`          // one of the replica states
	Leader    string `json:"leader"`         // ID of the group's leader; empty: none is known
	Term      uint64 `json:"term"`           // of the leader
	Applied   uint64 `json:"applied"`        // last log position in its state
	Committed uint64 `json:"committed"`      // last log position that it knows to be on a majority
	Last      uint64 `json:"last"`           // last log position that it has
	LastTerm  uint64 `json:"lastTerm"`       // of the leader that wrote it: of two logs, the one with the higher one has more of what was acknowledged
	Missing   uint64 `json:"missing"`        // bytes that are still to come
	Kept      uint64 `json:"kept,omitempty"` // bytes of records that a witness keeps
	Full      bool   `json:"full,omitempty"` // its disk has no space for further writes
	Error     string `json:"error"`          // why it is not served; empty: it is

	CatchUp *CatchUp `json:"catchUp,omitempty"` // while it is not in sync, and progress is known
}

// Log is how far a volume's log is in the bucket.
type Log struct {
	Since  time.Time `json:"since,omitzero"` // from when there is no gap up to Until
	Until  time.Time `json:"until,omitzero"` // the newest moment since the sidecar's start that can be restored
	Queued uint64    `json:"queued"`         // bytes that wait for the bucket
	Gap    string    `json:"gap"`            // why the moments of now will not be there; empty: they will
	Gaps   uint64    `json:"gaps"`           // since the sidecar's start
	Error  string    `json:"error"`          // of what is being tried again
}
