package keeper

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/volume"
)

const (
	// A tenant's objects are listed again after relistAfter, or after relistWhenFull while its writes
	// are refused. Until then, a keeper does not know what other keepers have written or deleted.
	relistAfter    = time.Minute
	relistWhenFull = 5 * time.Second
	// replaceAllowance is how far replaced objects may exceed a budget. Deleting a snapshot replaces
	// its catalog first.
	replaceAllowance = 64 << 20
)

// bucketBudgets limits the bytes that each tenant stores in the bucket of a class.
type bucketBudgets struct {
	budgetOf func(ctx context.Context, tenant string) (int64, error)
	usage    sync.Map // *bucketUsage, by [2]string{tenant, class}
}

type bucketUsage struct {
	mu           sync.Mutex // held during requests to the plugin and the bucket
	limit        int64
	invalid      error // why the namespace's budget is invalid
	used         int64 // as listed, plus the writes admitted since
	read, listed time.Time
}

// admit returns bucket.ErrNoRoom if a write of size bytes would exceed the tenant's budget.
func (b *bucketBudgets) admit(ctx context.Context, end bucket.Endpoint, tenant, class string, size int64, replaces bool) error {
	if _, full := end.(fullBucket); full || volume.BucketRef(class).Direct() {
		return nil // a fullBucket refuses the write itself, and a move must copy all objects
	}
	stored, _ := b.usage.LoadOrStore([2]string{tenant, class}, &bucketUsage{})
	u := stored.(*bucketUsage)
	u.mu.Lock()
	defer u.mu.Unlock()
	fits := func() bool { return size <= u.limit-u.used || replaces && size <= u.limit+replaceAllowance-u.used }
	refused := u.invalid != nil || u.limit > 0 && !fits()
	if age := time.Since(u.read); age > rereadAfter || refused && age > relistWhenFull {
		u.readLimit(ctx, b, tenant)
	}
	if u.invalid != nil && !replaces {
		return fmt.Errorf("%w: %w", bucket.ErrNoRoom, u.invalid)
	}
	if u.limit == 0 {
		return nil
	}
	if age := time.Since(u.listed); age > relistAfter || !fits() && age > relistWhenFull {
		var used int64
		err := bucket.New(end, bucket.Config{Patience: time.Nanosecond}).List(ctx, "tenant/"+tenant, func(o bucket.Object) { used += o.Size })
		if err != nil {
			return fmt.Errorf("measure the namespace's objects for its bucket budget: %w", err)
		}
		u.used, u.listed = used, time.Now()
	}
	if !fits() {
		return fmt.Errorf("%w: namespace %s has reached its bucket budget of %s; fix: delete snapshots, or ask an "+
			"administrator to raise the namespace's annotation %s", bucket.ErrNoRoom, tenant, v1alpha1.FormatSize(u.limit),
			v1alpha1.AnnotationBucketBudget)
	}
	u.used += size
	return nil
}

// readLimit keeps the last limit while the node plugin or the API server is unavailable.
func (u *bucketUsage) readLimit(ctx context.Context, b *bucketBudgets, tenant string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	switch limit, err := b.budgetOf(ctx, tenant); {
	case err == nil:
		u.limit, u.invalid = limit, nil
	case errors.Is(err, podsocket.ErrRefused):
		u.invalid = err
	}
	u.read = time.Now()
}
