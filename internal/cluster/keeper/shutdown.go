package keeper

import (
	"context"
	"errors"
	"math/rand/v2"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/internal/backoff"
)

// awaitShutdownPermit waits until every tenant's volumes keep quorum without this node, or until
// Config.LeaveWait has passed.
func (k *keeper) awaitShutdownPermit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, k.cfg.LeaveWait)
	defer cancel()
	for try := 0; ; try++ {
		err := k.requestPermits(ctx, acquirePermit)
		if err == nil {
			return
		}
		// Return the permits already granted. Two keepers that each held some would deadlock.
		_ = k.requestPermits(ctx, returnPermit)
		if try%20 == 0 {
			k.cfg.Logger.Info("delaying shutdown until all volumes keep quorum without this node",
				"limit", k.cfg.LeaveWait, "err", err)
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond+rand.N(time.Second)) {
			k.cfg.Logger.Warn("shutdown wait timed out; writes may block until the next keeper starts", "err", err)
			return
		}
	}
}

func (k *keeper) requestPermits(ctx context.Context, call tenantCall) error {
	var asking errgroup.Group
	for _, t := range k.all() {
		asking.Go(func() error {
			_, err := t.request(ctx, call)
			if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED) {
				return nil // a process that is not running needs no permit
			}
			return err
		})
	}
	return asking.Wait()
}
