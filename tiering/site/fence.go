package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/catalogue"
)

// checkEvery is how often an owner reads its token, unless its lease requires more.
const checkEvery = 10 * time.Second

// leasePoll is how often a paused write checks the fence.
const leasePoll = 20 * time.Millisecond

// ErrLeaseExpired means that the owner must not acknowledge writes until it has read its token again.
var ErrLeaseExpired = errors.New("writes are paused, because the standby lease cannot be renewed in the bucket")

// errSuperseded is the error of a fence that an earlier owner has closed.
var errSuperseded = fmt.Errorf("%w: another site was promoted", catalogue.ErrOtherSite)

// Fence decides whether an owner may acknowledge writes. It is safe for concurrent use.
//
//  1. Renew finds another site in the catalog. Writes pause.
//  2. Record stores that fact in the volume.
//  3. Only then do writes fail. Every later owner finds the fact in Load, without the bucket, so an
//     application that has seen the error never sees a write succeed again.
type Fence struct {
	// Confirm calls catalogue.Client.Confirm with the owner's Lease.
	Confirm func(context.Context) error
	// Record returns nil once a quorum has stored that the site was replaced.
	Record func(context.Context) error
	// Recorded reports whether an earlier owner's Record has taken effect.
	Recorded func() (bool, error)
	Lease    time.Duration // 0 means that the owner continues while the bucket is unavailable
	// Clock is monotonic, positive, and must advance while the machine is suspended. See Uptime.
	Clock  func() time.Duration
	Logger *slog.Logger

	expires    atomic.Int64 // a value of Clock
	superseded atomic.Pointer[error]
	closed     atomic.Bool // superseded is set and durable
}

// Load closes the fence if an earlier owner has closed its own. Call it before any other method.
func (f *Fence) Load() error {
	recorded, err := f.Recorded()
	if recorded {
		f.superseded.Store(&errSuperseded)
		f.close()
	}
	return err
}

func (f *Fence) close() {
	if !f.closed.Swap(true) {
		f.Logger.Error("this site no longer has the volume, so writes fail", "err", f.Err())
	}
}

// Err returns nil if the owner may acknowledge a write now, and otherwise ErrLeaseExpired or the
// permanent catalogue.ErrOtherSite.
func (f *Fence) Err() error {
	switch {
	case f.closed.Load():
		return *f.superseded.Load()
	case f.superseded.Load() != nil, f.Lease > 0 && int64(f.Clock()) >= f.expires.Load():
		return ErrLeaseExpired
	}
	return nil
}

// Await is like Err, but blocks while the lease is expired. f may be nil.
func (f *Fence) Await(ctx context.Context) error {
	for f != nil {
		if err := f.Err(); !errors.Is(err, ErrLeaseExpired) {
			return err
		} else if !backoff.Sleep(ctx, leasePoll) {
			return ctx.Err()
		}
	}
	return nil
}

// Renew returns nil if the site was active at some time during the call. It closes the fence if the
// site was replaced.
func (f *Fence) Renew(ctx context.Context) error {
	if f.superseded.Load() == nil {
		err := f.extendLease(ctx)
		if !errors.Is(err, catalogue.ErrOtherSite) || errors.Is(err, catalogue.ErrSiteUnknown) {
			return err
		}
		f.superseded.Store(&err)
	}
	if !f.closed.Load() {
		if err := f.Record(ctx); err != nil {
			return fmt.Errorf("record that another site was promoted: %w", err)
		}
		f.close()
	}
	return f.Err()
}

func (f *Fence) extendLease(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*f.interval())
	defer cancel()
	began := f.Clock() // a standby may replace the token while the response is under way
	err := f.Confirm(ctx)
	if err == nil {
		f.expires.Store(int64(began + f.Lease))
	}
	return err
}

func (f *Fence) interval() time.Duration { return min(cmp.Or(f.Lease/4, checkEvery), checkEvery) }

// Run calls Renew until ctx is canceled or the fence is closed.
func (f *Fence) Run(ctx context.Context) {
	for failing, pause := false, time.Duration(0); backoff.Sleep(ctx, pause); {
		err := f.Renew(ctx)
		switch {
		case f.closed.Load():
			return
		case err != nil && !failing && ctx.Err() == nil:
			f.Logger.Warn("cannot confirm that this site is active, retrying", "lease", f.Lease, "err", err)
		}
		if failing, pause = err != nil, min(pause+time.Second, f.interval()); failing {
			pause = time.Second
		}
	}
}
