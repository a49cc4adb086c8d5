// Package podsocket is the protocol in which sidecars and keepers call their node plugin. It carries
// Volume objects, encryption keys, views, health reports, snapshot requests and bucket access.
//
// Client is the caller's side. Dispatch is the plugin's side, and calls a Handler. FORMAT.md specifies
// the messages.
package podsocket

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/telemetry"
)

// Pod holds what a sidecar must know about its pod and node before it opens any volume.
type Pod struct {
	Names    map[string]string  // names of the Volume objects, by the pod's volume names
	KeepFree int64              // bytes that volumes must leave free, or the node evicts pods
	Lacks    []string           // one sentence for each feature that the node lacks, with the fix
	Claims   []Claim            // Names includes them
	Workflow telemetry.Workflow // the trace of the pod's start; zero after a sidecar restart
	Remote   []string           // the pod's names of the volumes of which it is the only remote client
}

// Handler is the node plugin's side of the protocol for one pod. It gives access only to that pod's
// volumes.
type Handler interface {
	// Pod returns the information that the sidecar needs at startup.
	Pod(ctx context.Context) (Pod, error)
	// Get reads a Volume. It may return volume.ErrNoSuchVolume or ErrRefused.
	Get(ctx context.Context, name string) (v1alpha1.Volume, error)
	// Update is a compare-and-swap on Generation. It may return volume.ErrStaleGeneration or ErrRefused.
	Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error)
	// Key returns the volume's encryption key, and creates a key for a volume that has no data yet.
	// It may return ErrRefused.
	Key(ctx context.Context, name string) ([]byte, error)
}

// ContinueHandler is a Handler whose pod can continue on a remote mount.
type ContinueHandler interface {
	// ContinueRemotely makes a keeper the owner of one of the pod's volumes. The replica group must have
	// accepted every change of the pod's mount. It is idempotent, and may return ErrRefused.
	ContinueRemotely(ctx context.Context, name string) error
}

// ErrRefused reports that the node plugin has rejected a request. Retrying does not help.
var ErrRefused = errors.New("refused")

// Refusef returns an error that matches ErrRefused.
func Refusef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}
