package keeper

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/bucket"
)

// throttleRetrier retries throttled writes for about three seconds. The bucket check needs this on
// Cloudflare R2, which accepts one write per second to a key: a restarted check would be throttled
// again. Other errors return at once, because requests for the class wait during the check.
type throttleRetrier struct{ listingEndpoint }

type listingEndpoint interface {
	bucket.Endpoint
	bucket.Lister
}

// Put implements bucket.Endpoint.
func (r throttleRetrier) Put(ctx context.Context, key string, body bucket.Body, c bucket.Condition,
) (tag bucket.ETag, _ error) {
	err := retryThrottled(ctx, func() (err error) {
		tag, err = r.listingEndpoint.Put(ctx, key, body, c)
		return err
	})
	return tag, err
}

// Delete implements bucket.Endpoint.
func (r throttleRetrier) Delete(ctx context.Context, key string) error {
	return retryThrottled(ctx, func() error { return r.listingEndpoint.Delete(ctx, key) })
}

func retryThrottled(ctx context.Context, request func() error) error {
	err := request()
	for _, wait := range []time.Duration{300 * time.Millisecond, 800 * time.Millisecond, 2 * time.Second} {
		if !errors.Is(err, bucket.ErrSlowDown) || !backoff.Sleep(ctx, wait) {
			break
		}
		err = request()
	}
	return err
}
