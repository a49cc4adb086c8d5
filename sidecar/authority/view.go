package authority

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// View holds everything that a sidecar or keeper in a cluster needs to know to serve its replicas.
type View struct {
	Version string     `json:"version"` // changes whenever another field changes
	Volumes []Assigned `json:"volumes"`
	// Parked and Left list the other replicas in the process's disk directories. Parked replicas
	// may be needed again, and each appears as the only member of its volume. Left holds the
	// health.ReplicaKey of replicas that will never be needed again.
	Parked []Assigned `json:"parked,omitempty"`
	Left   []string   `json:"left,omitempty"`
	// Keepers holds the addresses of the keepers on the volumes' other nodes, by node name.
	Keepers     map[string]string `json:"keepers,omitempty"`
	Certificate string            `json:"certificate,omitempty"` // PEM, including the private key
	Roots       string            `json:"roots,omitempty"`       // PEM: the CAs of the volumes' nodes
	Requests    []Request         `json:"requests,omitempty"`
	// Tenants lists the tenants that need a keeper process. The keeper's parent process, which
	// starts those processes, receives only this list and Disks.
	Tenants []string `json:"tenants,omitempty"`
	// Disks lists the node's usable disks other than the root, for the keeper's parent process.
	Disks []string `json:"disks,omitempty"`
	// KeepFree overrides Pod.KeepFree for disk directories, by name.
	KeepFree map[string]int64 `json:"keepFree,omitempty"`
	// OverShare holds the disk directories whose tenant has used up its share of their disk.
	OverShare map[string]bool `json:"overShare,omitempty"`
	// BackgroundRate is the bytes per second for the process's rebuilds, scrubs and uploads together.
	// Zero means no limit.
	BackgroundRate int64 `json:"backgroundRate,omitempty"`
}

// Assigned is a volume whose replica on this node the process must serve.
type Assigned struct {
	v1alpha1.Volume
	Disk   string `json:"disk"`             // disk directory that holds or will hold the replica
	Verify string `json:"verify,omitempty"` // value of v1alpha1.AnnotationVerify

	RebuildRate v1alpha1.Rate `json:"rebuildRate,omitempty"` // from the Volume's spec

	Cold   v1alpha1.ColdStatus `json:"cold,omitzero"`   // from the Volume's status
	Limits v1alpha1.IOLimits   `json:"limits,omitzero"` // from the Volume's status

	// Share is the bytes per second that the volume may write while its disk on this node is
	// saturated. Zero means no limit.
	Share int64 `json:"share,omitempty"`
	// Smooth means that the replica must avoid bursts of disk I/O, because they delay other tenants.
	Smooth bool `json:"smooth,omitempty"`
	// CloneOf names the volume from whose local replica a keeper must create this volume's first one.
	CloneOf string `json:"cloneOf,omitempty"`
}

// ReplicaHandler is a Handler that also supports volumes with replicas on other nodes.
type ReplicaHandler interface {
	Handler
	// Watch returns the view when its version differs from the given version, or after a timeout.
	Watch(ctx context.Context, version string) (View, error)
	// Report receives a process's report on the health of its replicas.
	Report(health.Process)
}

// Keeper identifies a caller on the socket that the node plugin provides for keepers.
type Keeper struct {
	Tenant  string `json:"tenant,omitempty"`  // empty for the keeper's parent process
	Token   string `json:"token,omitempty"`   // see KeeperToken
	Address string `json:"address,omitempty"` // where the parent process listens for peers
}

// The node plugin and the keeper share these paths, which are relative to the root of the disk
// directories. They cannot collide with a namespace name.
const (
	KeeperDir    = ".keeper"
	KeeperSocket = KeeperDir + "/node.sock"
	KeeperSecret = KeeperDir + "/secret"
)

// KeeperToken returns the token that authenticates a tenant's keeper process. That process cannot
// read the secret, so it cannot impersonate another tenant.
func KeeperToken(secret []byte, tenant string) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(tenant))
	return hex.EncodeToString(mac.Sum(nil))
}

// Watch returns the view when its version differs from the given version, or after a timeout. It
// returns a *holder.RefusedError if the server does not support replicated volumes, as in
// privileged mode.
func (n Node) Watch(ctx context.Context, version string) (View, error) {
	a, err := n.callWithRetry(ctx, pluginRequest{Op: opWatch, Version: version})
	return a.View, err
}

// Report sends the health of the process's replicas to the node plugin. It does not retry.
func (n Node) Report(ctx context.Context, p health.Process) error {
	_, err := n.call(ctx, pluginRequest{Op: opReport, Report: p})
	return err
}
