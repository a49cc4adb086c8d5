package health

import (
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Settings are the class settings with which a sidecar serves a volume. They are fixed for the life
// of the pod, so they can differ from the current class.
type Settings struct {
	SyncWrites         bool          `json:"syncWrites,omitempty"`
	ConcurrentDirectIO bool          `json:"concurrentDirectIO,omitempty"`
	BalanceReads       bool          `json:"balanceReads,omitempty"`
	LocalReads         bool          `json:"localReads,omitempty"`
	PipelineWrites     bool          `json:"pipelineWrites,omitempty"`
	Bucket             bool          `json:"bucket,omitempty"` // the sidecar can use the class's bucket
	Ship               time.Duration `json:"ship,omitempty"`
	ShipKeep           time.Duration `json:"shipKeep,omitempty"`
	Standby            bool          `json:"standby,omitempty"`
	Lease              time.Duration `json:"lease,omitempty"`
	// Locality is empty in the report of an earlier release.
	Locality v1alpha1.Locality `json:"locality,omitempty"`
	// Trace is a checksum of the initial sampling rule and the trace policy.
	Trace uint32 `json:"trace,omitempty"`
}

// Durability returns SyncWrites as the value of a class's durability.
func (s Settings) Durability() v1alpha1.Durability {
	if s.SyncWrites {
		return v1alpha1.DurabilityWrite
	}
	return v1alpha1.DurabilityFsync
}

// DirectIO returns ConcurrentDirectIO as the value of a class's directIO.
func (s Settings) DirectIO() v1alpha1.DirectIO {
	if s.ConcurrentDirectIO {
		return v1alpha1.DirectIOConcurrent
	}
	return v1alpha1.DirectIOSerial
}

// PeerReads returns BalanceReads and LocalReads as the value of a class's peerReads.
func (s Settings) PeerReads() v1alpha1.PeerReads {
	if s.BalanceReads {
		return v1alpha1.PeerReadsWhenBusy
	} else if s.LocalReads {
		return v1alpha1.PeerReadsWhenSlow
	}
	return v1alpha1.PeerReadsInZone
}

// RemoteWrites returns PipelineWrites as the value of a class's remoteWrites.
func (s Settings) RemoteWrites() v1alpha1.RemoteWrites {
	if s.PipelineWrites {
		return v1alpha1.RemoteWritesPipelined
	}
	return v1alpha1.RemoteWritesDurable
}
