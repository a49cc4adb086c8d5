package authority

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// View is all that a process in a cluster has to know to serve its replicas.
type View struct {
	Version string     `json:"version"` // differs when anything else does
	Volumes []Assigned `json:"volumes"`
	// Other replicas in their directories: those that may be needed again, as the only members of their volumes,
	// and those that never are, by health.ReplicaKey.
	Parked []Assigned `json:"parked,omitempty"`
	Left   []string   `json:"left,omitempty"`
	// Keepers are the addresses of those of the volumes' other nodes, by node.
	Keepers     map[string]string `json:"keepers,omitempty"`
	Certificate string            `json:"certificate,omitempty"` // PEM, with its key
	Roots       string            `json:"roots,omitempty"`       // PEM: the authorities of these nodes
	Requests    []Request         `json:"requests,omitempty"`
	// Tenants are those that need a keeper's process. It is all that the one is told who starts them.
	Tenants []string `json:"tenants,omitempty"`
}

// Assigned is a volume whose replica on this node the process is to serve.
type Assigned struct {
	v1alpha1.Volume
	Disk   string `json:"disk"`             // directory that has the replica, or shall
	Verify string `json:"verify,omitempty"` // value of v1alpha1.AnnotationVerify

	RebuildRate v1alpha1.Rate `json:"rebuildRate,omitempty"` // of the Volume's spec
}

// GroupDesk is a Desk for volumes with copies on other nodes, too.
type ReplicaHandler interface {
	Handler
	// Watch returns when the view has another version, or after a while.
	Watch(ctx context.Context, version string) (View, error)
	// Report takes what the process says of its replicas.
	Report(health.Process)
}

// Keeper says who asks on the socket of keepers.
type Keeper struct {
	Tenant  string `json:"tenant,omitempty"`  // empty: the process that starts the others
	Token   string `json:"token,omitempty"`   // of KeeperToken
	Address string `json:"address,omitempty"` // where that one listens for peers
}

// What plugin and keeper share, below the root of the disk directories. No namespace has such a name.
const (
	KeeperDir    = ".keeper"
	KeeperSocket = KeeperDir + "/node.sock"
	KeeperSecret = KeeperDir + "/secret"
)

// KeeperToken is what a tenant's keeper shows. It cannot read the secret, and so cannot ask as another
// tenant's.
func KeeperToken(secret []byte, tenant string) string {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(tenant))
	return hex.EncodeToString(mac.Sum(nil))
}

// Watch returns when the view has another version, or after a while. A *holder.RefusedError: the other side
// keeps no copies, as in privileged mode.
func (n Node) Watch(ctx context.Context, version string) (View, error) {
	a, err := n.callWithRetry(ctx, pluginRequest{Op: opWatch, Version: version})
	return a.View, err
}

// Report tells of the process's replicas, if the plugin is there.
func (n Node) Report(ctx context.Context, p health.Process) error {
	_, err := n.call(ctx, pluginRequest{Op: opReport, Report: p})
	return err
}
