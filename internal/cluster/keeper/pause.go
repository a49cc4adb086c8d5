package keeper

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume"
)

// Before a class switches to another bucket, the controller sets status.bucket.paused, and has every keeper
// confirm that it no longer writes. A keeper leaves that state only by reading the class again, so no write
// can reach the previous bucket after its last copy.

// beginWrite admits a put or a delete on an endpoint that open has returned.
func (b *buckets) beginWrite(caller identity.Identity, ref string, end bucket.Endpoint) (done func(), _ error) {
	if volume.BucketRef(ref).Direct() && !caller.Controller {
		return nil, fmt.Errorf("%w: only the controller may write to a bucket that a class does not use", bucket.ErrDenied)
	}
	changed := fmt.Errorf("%w: class %s is switching to another bucket", bucket.ErrUnavailable, volume.BucketRef(ref).Class())
	stored, opened := b.byClass.Load(ref)
	if !opened {
		return nil, changed
	}
	c := stored.(*classBucket)
	c.mu.Lock()
	defer c.mu.Unlock()
	if full, isFull := end.(fullBucket); c.config.Paused || end != c.end && (!isFull || full.listingEndpoint != c.full) {
		return nil, changed
	}
	c.writes.Add(1)
	return func() { c.writes.Add(-1) }, nil
}

// refresh rereads a class. It reports whether writes to the bucket in use are paused, and have ended.
func (b *buckets) refresh(ctx context.Context, class string) (paused bool, failed error) {
	b.byClass.LoadOrStore(class, &classBucket{}) // so that the plugin's cache is refreshed too
	paused = true
	b.byClass.Range(func(key, stored any) bool {
		ref, c := volume.BucketRef(key.(string)), stored.(*classBucket)
		if ref.Class() != class || ref.Direct() {
			return true
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if err := b.reread(ctx, string(ref), c); errors.As(err, new(unknownBucket)) && ref.Exact() {
			return true
		} else if err != nil {
			failed = err
		}
		// A cached reference to a bucket that the class has left without a copy is never paused.
		paused = paused && (c.config.Paused || c.config.Detached) && c.writes.Load() == 0
		return true
	})
	return paused && failed == nil, failed
}
