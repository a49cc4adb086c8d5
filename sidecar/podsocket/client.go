package podsocket

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// Client calls the node plugin. Unless a method documents otherwise, it retries until the plugin and
// the API server are reachable or ctx is canceled, because a sidecar cannot start without them.
type Client struct {
	Socket string
	Keeper Keeper // identifies the caller on the keepers' socket
	// Waiting, if not nil, receives the error of the first failed attempt and of every 20th retry.
	Waiting func(error)
}

// Pod returns the information that the sidecar needs at startup.
func (c Client) Pod(ctx context.Context) (Pod, error) {
	a, err := callWithRetry[podResponse](ctx, c, c.envelope(OpNames))
	return Pod{Names: a.Names, KeepFree: max(a.KeepFree, 0), Lacks: a.Lacks, Claims: a.Claims, Workflow: a.Workflow,
		Remote: a.Remote}, err
}

// Get reads a volume. It returns volume.ErrNoSuchVolume if the volume does not exist.
func (c Client) Get(ctx context.Context, name string) (v1alpha1.Volume, error) {
	return objectOf(callWithRetry[volumeResponse](ctx, c, volumeRequest{c.envelope(OpGet), name}))
}

// Update writes v if the stored object still has v's Generation, and returns v with the new
// Generation. volume.ErrStaleGeneration may be caused by this same update if its response was lost, so
// the caller must read the object again in any case.
func (c Client) Update(ctx context.Context, v v1alpha1.Volume) (v1alpha1.Volume, error) {
	return objectOf(callWithRetry[volumeResponse](ctx, c, updateRequest{c.envelope(OpUpdate), &v}))
}

func objectOf(a volumeResponse, err error) (v1alpha1.Volume, error) {
	if err != nil {
		return v1alpha1.Volume{}, err
	}
	if a.Object == nil {
		return v1alpha1.Volume{}, errors.New("the node plugin's response contains no Volume object")
	}
	return *a.Object, nil
}

// Key returns the volume's encryption key. The node plugin creates a key for a volume that has
// never been served.
func (c Client) Key(ctx context.Context, name string) ([]byte, error) {
	a, err := callWithRetry[keyResponse](ctx, c, volumeRequest{c.envelope(OpKey), name})
	return a.Key, err
}

// Watch returns the view when its version differs from the given version, or after a timeout. It
// returns a *holder.RefusedError if the server does not support replicated volumes, as in
// privileged mode.
func (c Client) Watch(ctx context.Context, version string) (View, error) {
	a, err := callWithRetry[viewResponse](ctx, c, watchRequest{c.envelope(OpWatch), version})
	return a.View, err
}

// Report sends the health of the process's replicas to the node plugin. It does not retry.
func (c Client) Report(ctx context.Context, p health.Process) error {
	_, err := call[result](ctx, c, reportRequest{c.envelope(OpReport), p})
	return err
}

// RelayAccess returns the credentials for the keeper's bucket relay. It does not retry.
func (c Client) RelayAccess(ctx context.Context) (identity.Access, error) {
	a, err := call[relayResponse](ctx, c, c.envelope(OpRelay))
	return a.Relay, err
}

// Bucket returns the bucket of a class. It does not retry.
func (c Client) Bucket(ctx context.Context, class string) (Bucket, error) {
	a, err := call[bucketResponse](ctx, c, bucketRequest{c.envelope(OpBucket), class})
	return a.Bucket, err
}

// SourceKey returns the key of the volume that the named volume is being restored from.
func (c Client) SourceKey(ctx context.Context, name string, source Source) ([]byte, error) {
	a, err := callWithRetry[keyResponse](ctx, c, sourceKeyRequest{c.envelope(OpSourceKey), name, source})
	return a.Key, err
}

// SourceVolume implements BucketHandler.
func (c Client) SourceVolume(ctx context.Context, name, from string) (v1alpha1.Volume, error) {
	return objectOf(callWithRetry[volumeResponse](ctx, c, sourceVolumeRequest{c.envelope(OpSourceVolume), name, from}))
}

// ContinueRemotely implements ContinueHandler.
func (c Client) ContinueRemotely(ctx context.Context, name string) error {
	_, err := callWithRetry[result](ctx, c, volumeRequest{c.envelope(OpContinue), name})
	return err
}

// Restored reports the outcome of a restore to the node plugin. It does not retry.
func (c Client) Restored(ctx context.Context, name string, outcome Outcome) error {
	_, err := call[result](ctx, c, restoredRequest{c.envelope(OpRestored), name, outcome})
	return err
}

// Respond sends the response to a Request. It does not retry.
func (c Client) Respond(ctx context.Context, r Response) error {
	const maxPart = 11 << 10 // fits in a request on the pod's socket, after base64 encoding
	for rest := r.Body; ; {
		n := min(len(rest), maxPart)
		r.Body, r.More, rest = rest[:n], n < len(rest), rest[n:]
		if _, err := call[result](ctx, c, respondRequest{c.envelope(OpRespond), r}); err != nil || !r.More {
			return err
		}
	}
}

// BucketBudget implements KeeperHandler. It does not retry.
func (c Client) BucketBudget(ctx context.Context, tenant string) (int64, error) {
	a, err := call[budgetResponse](ctx, c, budgetRequest{c.envelope(OpBucketBudget), tenant})
	return a.Budget, err
}

// MayScrape implements KeeperHandler. It does not retry.
func (c Client) MayScrape(ctx context.Context, token string) (bool, error) {
	a, err := call[allowedResponse](ctx, c, scrapeRequest{c.envelope(OpMayScrape), token})
	return a.Allowed, err
}

// UsesClass implements KeeperHandler. It does not retry.
func (c Client) UsesClass(ctx context.Context, tenant, class string) (bool, error) {
	a, err := call[allowedResponse](ctx, c, usesClassRequest{Envelope: c.envelope(OpUsesClass), Namespace: tenant, Class: class})
	return a.Allowed, err
}

func (c Client) envelope(op Op) Envelope { return Envelope{op, c.Keeper} }

func call[A response](ctx context.Context, c Client, r request) (A, error) {
	var a A
	if err := holder.Call(ctx, c.Socket, r, &a); err != nil {
		return a, err
	}
	return a, a.err()
}

func callWithRetry[A response](ctx context.Context, c Client, r request) (A, error) {
	retry := backoff.Exponential{First: 50 * time.Millisecond, Max: 2 * time.Second, Jitter: true}
	for tries := 0; ; tries++ {
		a, err := call[A](ctx, c, r)
		if err == nil || permanent(err) {
			return a, err
		}
		if c.Waiting != nil && tries%20 == 0 && ctx.Err() == nil {
			c.Waiting(err)
		}
		if !retry.Wait(ctx) {
			return a, errors.Join(ctx.Err(), err)
		}
	}
}

// permanent reports whether the same request would fail again.
func permanent(err error) bool {
	var rejected *holder.RefusedError
	return errors.As(err, &rejected) || errors.Is(err, ErrRefused) ||
		errors.Is(err, volume.ErrStaleGeneration) || errors.Is(err, volume.ErrNoSuchVolume)
}
