// Package probe is the process in the pods of `kubectl remora selftest`. It measures the directory
// and the links of its pod on request. Requests arrive through a port-forward, so the control port is
// bound to loopback.
package probe

import "time"

// ControlPort is the port of the requests.
const ControlPort = 9448

// Request is the path of a POST request.
type Request string

// The requests, with the types of their responses.
const (
	MeasureSync    Request = "/sync"    // Latency
	MeasureLinks   Request = "/links"   // []Link, for the query parameters "to", which are IP addresses
	WriteContent   Request = "/write"   // Content
	VerifyContent  Request = "/verify"  // Content
	RestartSidecar Request = "/restart" // Restart
)

// Latency summarizes the durations of repeated operations.
type Latency struct {
	Median time.Duration `json:"median"`
	Max    time.Duration `json:"max"`
}

// LinkFault is the first stage of a link test that failed.
type LinkFault string

// The faults of a link.
const (
	Unreachable  LinkFault = "unreachable"  // no connection, or no response to a single byte
	LargePackets LinkFault = "largePackets" // single bytes pass, but full packets do not
)

// Link is the result of testing the link to one peer, in both directions.
type Link struct {
	Fault     LinkFault `json:"fault,omitempty"`
	Error     string    `json:"error,omitempty"`
	RoundTrip Latency   `json:"roundTrip"`
	MTU       int       `json:"mtu,omitempty"` // of the pod's own interface
}

// Content identifies the random data that a probe has written or read.
type Content struct {
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

// Restart is the result of killing the sidecar during commits.
type Restart struct {
	Pause time.Duration `json:"pause"` // the longest commit
}
