package health

import "time"

// BlockedAfter is how long a volume's writes must make no progress before they are reported as Blocked.
const BlockedAfter = 10 * time.Second

// Blocked is a volume whose writes make no progress in one process.
type Blocked struct {
	Volume string `json:"volume"`
	Pod    string `json:"pod,omitempty"` // UID; empty for a keeper. Set by the node plugin
	// Unreachable has the nodes whose replicas the process cannot reach.
	Unreachable []string `json:"unreachable,omitempty"`
	// CutOff has those of them that the node plugin cannot reach either. Their fault is one of the node, and
	// would not follow the pod. Set by the node plugin.
	CutOff []string `json:"cutOff,omitempty"`
}

// Obstacles are the links and disks that a replica has found to hold up real work.
type Obstacles struct {
	Links []FailedLink `json:"links,omitempty"`
	Disks []SlowDisk   `json:"disks,omitempty"`
}

// FailedLink is a link from the reporting replica that carries no messages of a real size in time.
type FailedLink struct {
	Node    string `json:"node"`
	Inbound bool   `json:"inbound,omitempty"` // some messages from Node still arrive
}

// SlowDisk is the disk of a member that syncs far more slowly than those of a quorum.
type SlowDisk struct {
	Node    string        `json:"node"`
	Latency time.Duration `json:"latency"`
	Others  time.Duration `json:"others"`
	// Failed means that the disk has been slow for minutes, or is about to block writers.
	Failed bool `json:"failed,omitempty"`
}

// EchoService is the TLS server name for which a keeper returns the ClientHello, and closes the connection.
// It is not a valid namespace name.
const EchoService = "echo.remora.dev"
