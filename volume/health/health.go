// Package health has what processes tell their node plugin, and plugins the controller, about replicas. It
// changes too often for the API server, and is never stored.
package health

import (
	"time"

	"github.com/remora-storage/remora/volume/report"
)

// Every is how often a process reports at least, and Expiry for how long its word counts.
const (
	Every  = 2 * time.Second
	Expiry = 3 * Every
)

// Port is where a node plugin answers Path, over TLS.
const (
	Port = 9444
	Path = "/health"
)

// Replica is one as its server sees it. State is report.Missing where its directory is not on the node.
type Replica struct {
	report.Hosted
	Behind  uint64   `json:"behind,omitempty"` // positions of the log that it has not applied
	Used    uint64   `json:"used,omitempty"`   // bytes of content; the owner's replica knows
	Format  int      `json:"format,omitempty"` // the newest that its server reads
	Verdict *Verdict `json:"verdict,omitempty"`
	Log     *Log     `json:"log,omitempty"` // the owner's replica has it, if the class has ship
	// Usage is reported with the owner's replica while the volume is mounted.
	Usage Usage `json:"usage,omitzero"`
}

// Log is how far a volume's log is shipped: report.Log without its texts, which may have names.
type Log struct {
	Since   int64 `json:"since,omitempty"` // Unix time, in seconds
	Until   int64 `json:"until,omitempty"`
	Gap     bool  `json:"gap"`
	Failing bool  `json:"failing"`
}

// Verdict is the answer to v1alpha1.AnnotationVerify.
type Verdict struct {
	Request  string   `json:"request"`
	Index    uint64   `json:"index"`
	Same     bool     `json:"same"`
	Healed   int64    `json:"healed"`             // blocks
	Problems []string `json:"problems,omitempty"` // a sentence each
}

// Process is the report of a sidecar or a keeper.
type Process struct {
	Replicas []Replica `json:"replicas"`
	// Silent is for how long nothing was heard of each node that shares a group with it.
	Silent map[string]time.Duration `json:"silent,omitempty"`
	// Isolated says why a sidecar reaches none of its keepers.
	Isolated string `json:"isolated,omitempty"`
}

// Node is the report of a node plugin. It has IDs and numbers, and no name that a tenant chose.
type Node struct {
	Keeper   bool                     `json:"keeper"`           // one runs
	Free     int64                    `json:"free"`             // bytes that volumes may still take
	Replicas map[string]Replica       `json:"replicas"`         // by ReplicaKey
	Silent   map[string]time.Duration `json:"silent,omitempty"` // the least that a keeper here says
	Volumes  []string                 `json:"volumes"`          // IDs of all that it has something of
	Disk     DiskFault                `json:"disk,omitempty"`   // empty while the data disk is healthy
}

// ReplicaKey names a replica among all of a node. Its own ID does not: a tenant's sidecar chooses that.
func ReplicaKey(volumeID, replica string) string { return volumeID + "/" + replica }
