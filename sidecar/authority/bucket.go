package authority

import (
	"context"

	"github.com/remora-storage/remora/internal/identity"
)

// BucketDesk is a Desk for volumes with snapshots in a bucket, too. Its methods return ErrRefused.
type BucketHandler interface {
	// RelayAccess is the process's end of the way to the buckets, which leads through the node's keeper.
	RelayAccess() (identity.Access, error)
	// Bucket returns that of a class, to the keeper's first process alone.
	Bucket(ctx context.Context, class string) (Bucket, error)
	// SourceKey returns the key of another volume of the tenant, while the volume name is restored.
	SourceKey(ctx context.Context, name string, source Source) ([]byte, error)
	// Restored makes an event of how a restore has ended.
	Restored(name string, outcome Outcome)
	// Respond takes the answer to a request of the View.
	Respond(Response)
}

// Bucket is one with its credentials.
type Bucket struct {
	URL       string            `json:"url"`
	Secret    string            `json:"secret"`    // NAMESPACE/NAME, for messages
	Variables map[string]string `json:"variables"` // AWS_...
}

// Source is a volume that another is restored from.
type Source struct {
	ID      string   `json:"id"`
	KeyID   string   `json:"keyID"`
	Wrapped [][]byte `json:"wrapped,omitempty"` // its key, for recovery keys
}

// Outcome is that of a restore.
type Outcome struct {
	Failed  bool `json:"failed,omitempty"`
	Skipped bool `json:"skipped,omitempty"` // the volume was there, with other content
	// DataLoss: the volume is restored without some of its content.
	DataLoss bool   `json:"dataLoss,omitempty"`
	Message  string `json:"message"`
}

// Request is one of the controller to the sidecar's /snapshots. It is in the View for as long as somebody waits.
type Request struct {
	ID     string `json:"id"`
	Method string `json:"method"`
	Path   string `json:"path"`
}

// Response answers a Request.
type Response struct {
	ID   string `json:"id"`
	Code int    `json:"code"`
	Body []byte `json:"body"`
}

const (
	opRelay     = "relay"
	opBucket    = "bucket"
	opSourceKey = "sourceKey"
	opRestored  = "restored"
	opRespond   = "respond"
)

func dispatchBucket(ctx context.Context, d BucketHandler, r pluginRequest) (a pluginResponse, err error) {
	switch r.Op {
	case opRelay:
		a.Relay, err = d.RelayAccess()
	case opBucket:
		a.Bucket, err = d.Bucket(ctx, r.Class)
	case opSourceKey:
		a.Key, err = d.SourceKey(ctx, r.Volume, r.Source)
	case opRestored:
		d.Restored(r.Volume, r.Outcome)
	case opRespond:
		d.Respond(r.Response)
	}
	return a, err
}

// RelayAccess asks once.
func (n Node) RelayAccess(ctx context.Context) (identity.Access, error) {
	a, err := n.call(ctx, pluginRequest{Op: opRelay})
	return a.Relay, err
}

// Bucket asks once.
func (n Node) Bucket(ctx context.Context, class string) (Bucket, error) {
	a, err := n.call(ctx, pluginRequest{Op: opBucket, Class: class})
	return a.Bucket, err
}

// SourceKey returns the key of the volume that one of the pod's is restored from.
func (n Node) SourceKey(ctx context.Context, name string, source Source) ([]byte, error) {
	a, err := n.callWithRetry(ctx, pluginRequest{Op: opSourceKey, Volume: name, Source: source})
	return a.Key, err
}

// Restored tells how a restore has ended, if the plugin is there.
func (n Node) Restored(ctx context.Context, name string, outcome Outcome) error {
	_, err := n.call(ctx, pluginRequest{Op: opRestored, Volume: name, Outcome: outcome})
	return err
}

// Respond answers a request, if the plugin is there.
func (n Node) Respond(ctx context.Context, r Response) error {
	_, err := n.call(ctx, pluginRequest{Op: opRespond, Response: r})
	return err
}
