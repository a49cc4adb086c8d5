// Package overview holds the view of a whole cluster, and lays it out as tables for the terminal and the web
// page. It has no Kubernetes client, because the remora binary serves that page too.
package overview

import (
	"time"

	"github.com/remora-storage/remora/internal/finding"
)

// Cluster is what a user may see of a cluster. All sizes are in bytes.
type Cluster struct {
	Time time.Time `json:"time"`
	// Only is the namespace to which the user's permissions limit the view. Disks is then empty.
	Only     string            `json:"only,omitempty"`
	Findings []finding.Finding `json:"findings"` // grouped by cause, the most severe first
	Capacity
	Volumes []Volume `json:"volumes"`
}

// Capacity is the output of kubectl remora capacity.
type Capacity struct {
	Disks []Disk `json:"disks"`
	Teams []Team `json:"teams"`
}

// Disk is a disk for replicas, or a node that reports none.
type Disk struct {
	Node     string `json:"node"`
	Path     string `json:"path,omitempty"`
	Problem  string `json:"problem,omitempty"`
	Used     int64  `json:"used"`     // by all files
	Free     int64  `json:"free"`     // for volumes
	Promised int64  `json:"promised"` // the total size of the replicas
	Capacity int64  `json:"capacity"` // the limit of Promised, or 0
	// DaysUntilFull is 0 if the use has not grown.
	DaysUntilFull float64 `json:"daysUntilFull,omitempty"`
}

// Team is a namespace with volumes.
type Team struct {
	Namespace string `json:"namespace"`
	Volumes   int    `json:"volumes"`
	Unhealthy int    `json:"unhealthy"`
	Size      int64  `json:"size"`
	Used      int64  `json:"used"`
	Budget    int64  `json:"budget,omitempty"`
	Bucket    int64  `json:"bucket"` // snapshots, shipped logs and cold data
}

// Volume is one volume, however many pods use it.
type Volume struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Claim     string `json:"claim,omitempty"`
	Workload  string `json:"workload,omitempty"` // KIND/NAME
	Pods      int    `json:"pods"`
	Class     string `json:"class"`
	State     string `json:"state"`
	Healthy   bool   `json:"healthy"`
	Copies    string `json:"copies"`
	Size      int64  `json:"size"`
	Used      int64  `json:"used"`
	Operation string `json:"operation,omitempty"`
	Backup    Backup `json:"backup,omitzero"`
}

// Backup is a row of kubectl remora snapshot coverage.
type Backup struct {
	State         string    `json:"state"`
	Late          bool      `json:"late"`
	RecoveryPoint time.Time `json:"recoveryPoint,omitzero"`
	Message       string    `json:"message,omitempty"`
}
