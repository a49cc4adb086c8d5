package podsocket

import (
	"context"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/snapshotapi"
)

// BucketHandler is implemented by a Handler that also supports snapshots in a bucket. Its methods
// return ErrRefused for a request that the caller is not allowed to make.
type BucketHandler interface {
	// RelayAccess returns the caller's credentials for the bucket relay in the node's keeper.
	RelayAccess() (identity.Access, error)
	// Bucket returns the bucket of a class. Only the keeper's parent process may call it.
	Bucket(ctx context.Context, class string) (Bucket, error)
	// SourceKey returns the key of another volume of the tenant, while the named volume is being
	// restored from that volume.
	SourceKey(ctx context.Context, name string, source Source) ([]byte, error)
	// SourceVolume returns the Name, UID and KeyID of the tenant's volume or claim that is now called from,
	// while the named volume is being restored. It returns volume.ErrNoSuchVolume if there is none.
	SourceVolume(ctx context.Context, name, from string) (v1alpha1.Volume, error)
	// Restored emits an event with the outcome of a restore.
	Restored(name string, outcome Outcome)
	// Respond receives the response to a Request in the View.
	Respond(Response)
}

// Bucket is the location of a bucket together with its credentials.
type Bucket struct {
	URL       string            `json:"url"`
	Secret    string            `json:"secret"`    // NAMESPACE/NAME of the Secret, for messages
	Variables map[string]string `json:"variables"` // AWS_* and AZURE_* environment variables
	// Identity is the class's bucket.identity. If it is set, Secret may be empty.
	Identity string `json:"identity,omitempty"`
	// Address is the HOST:PORT of the local bucket's Service. It is empty for other buckets.
	Address string `json:"address,omitempty"`
	// Namespaces is the class's spec.namespaces. If it is empty, all namespaces may use the class.
	Namespaces []string `json:"namespaces,omitempty"`
	// Paused is the class's status.bucket.paused.
	Paused bool `json:"paused,omitempty"`
	// Withheld means that the node has not got the credentials, because it has no volume that uses them.
	Withheld bool `json:"withheld,omitempty"`
	// Detached means that the class no longer refers to this bucket, whose settings come from a cache.
	Detached bool `json:"detached,omitempty"`
}

// Source identifies the volume that another volume is restored from.
type Source struct {
	ID      string   `json:"id"`
	KeyID   string   `json:"keyID"`
	Wrapped [][]byte `json:"wrapped,omitempty"` // the volume's key, wrapped with each recovery key
	// NamespaceUID is the owner of an unencrypted volume. The response then only admits the restore.
	NamespaceUID string `json:"namespaceUID,omitempty"`
}

// Outcome is the result of a restore.
type Outcome struct {
	Failed  bool `json:"failed,omitempty"`
	Skipped bool `json:"skipped,omitempty"` // the volume already existed with other data
	// DataLoss is set if the volume was restored without some of its data.
	DataLoss bool `json:"dataLoss,omitempty"`
	// ColdRead is set, together with Failed, if the failure is a read of cold data and not a restore.
	ColdRead bool `json:"coldRead,omitempty"`
	// Fenced is set, together with Failed, if the owner of a shared volume has ended the pod's mount.
	Fenced bool `json:"fenced,omitempty"`
	// Conflict is set if two pods use one file of a shared volume. Failed then means that a call was refused.
	Conflict bool   `json:"conflict,omitempty"`
	Message  string `json:"message"`
}

// Request is a snapshot request from the controller to a sidecar. It stays in the View as long as
// the controller waits for the response.
type Request struct {
	ID string `json:"id"`
	snapshotapi.Route
	Traceparent string `json:"traceparent,omitempty"`
}

// Response is the sidecar's response to a Request.
type Response struct {
	ID string `json:"id"`
	snapshotapi.Reply
	// More means that the next Response with this ID continues the body.
	More bool `json:"more,omitempty"`
}

// MetricsPath is the path of the Request for a sidecar's metrics. The body of its response has them in
// Prometheus's delimited protobuf format, compressed with gzip.
const MetricsPath = "/metrics"
