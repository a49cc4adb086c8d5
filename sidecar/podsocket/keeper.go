package podsocket

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"

	"github.com/remora-storage/remora/cachefs/diskdir"
)

// KeeperHandler is implemented by a Handler that queries the API server for the keeper's parent
// process, which has no access of its own. Its methods return ErrRefused for any other caller.
type KeeperHandler interface {
	// BucketBudget returns the bytes that a tenant may store in a bucket, or 0 if there is no limit.
	// It also returns ErrRefused if the budget is invalid.
	BucketBudget(ctx context.Context, tenant string) (int64, error)
	// MayScrape reports whether a bearer token may read the metrics of all tenants.
	MayScrape(ctx context.Context, token string) (bool, error)
	// UsesClass reports whether a tenant has a Volume of the class on this node. It needs no API server.
	UsesClass(ctx context.Context, tenant, class string) (bool, error)
}

// Keeper identifies a caller on the socket that the node plugin provides for keepers.
type Keeper struct {
	Tenant  string `json:"tenant,omitempty"`  // empty for the keeper's parent process
	Token   string `json:"token,omitempty"`   // see KeeperToken
	Address string `json:"address,omitempty"` // where the parent process listens for peers
	// DiskFormat is the newest disk format that the parent process opens. A plugin of 0.2.0 converts
	// no replica without it.
	DiskFormat diskdir.Format `json:"diskFormat,omitempty"`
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
