package site

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/catalogue"
)

// checkEvery is how often an owner reads its token, unless its lease requires more.
const checkEvery = 10 * time.Second

// ErrLeaseExpired means that the owner must not acknowledge writes until it has read its token again.
var ErrLeaseExpired = errors.New("writes are paused, because the standby lease cannot be renewed in the bucket")

// Fence decides whether an owner may acknowledge writes. Err is safe for concurrent use.
type Fence struct {
	// Confirm calls catalogue.Client.Confirm with the owner's Lease.
	Confirm func(context.Context) error
	Lease   time.Duration // 0 means that the owner continues while the bucket is unavailable
	// Clock is monotonic, positive, and must advance while the machine is suspended. See Uptime.
	Clock func() time.Duration

	expires    atomic.Int64 // a value of Clock
	superseded atomic.Pointer[error]
}

// Err returns nil if the owner may acknowledge a write now, and otherwise ErrLeaseExpired or the
// permanent catalogue.ErrOtherSite.
func (f *Fence) Err() error {
	if err := f.superseded.Load(); err != nil {
		return *err
	} else if f.Lease > 0 && int64(f.Clock()) >= f.expires.Load() {
		return ErrLeaseExpired
	}
	return nil
}

// Renew reads the token once.
func (f *Fence) Renew(ctx context.Context) error {
	began := f.Clock() // a standby may replace the token while the response is under way
	err := f.Confirm(ctx)
	if err == nil {
		f.expires.Store(int64(began + f.Lease))
	} else if errors.Is(err, catalogue.ErrOtherSite) && !errors.Is(err, catalogue.ErrSiteUnknown) {
		f.superseded.Store(&err)
	}
	return err
}

// Run calls Renew until ctx is canceled or the site is superseded.
func (f *Fence) Run(ctx context.Context, logger *slog.Logger) {
	every := min(cmp.Or(f.Lease/4, checkEvery), checkEvery)
	for failing, pause := false, time.Duration(0); backoff.Sleep(ctx, pause); {
		limited, cancel := context.WithTimeout(ctx, 2*every)
		err := f.Renew(limited)
		cancel()
		switch {
		case f.superseded.Load() != nil:
			logger.Error("this site no longer has the volume, so writes fail", "err", err)
			return
		case err != nil && !failing && ctx.Err() == nil:
			logger.Warn("cannot confirm that this site is active, retrying", "lease", f.Lease, "err", err)
		}
		if failing, pause = err != nil, min(pause+time.Second, every); failing {
			pause = time.Second
		}
	}
}
