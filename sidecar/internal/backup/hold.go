package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/block"
)

// maxHold is the longest that programs wait for a snapshot. The holder thaws a disk after as long.
const maxHold = 30 * time.Second

var (
	errBadLimit  = fmt.Errorf("must be a duration above 0 and at most %v, for example 5s", maxHold)
	errHeld      = errors.New("writes are already paused for another snapshot; retry later")
	errHoldEnded = errors.New("no snapshot was taken because the write hold had already ended; " +
		"retry with a higher limit")
)

// writeHold keeps new writes to a volume waiting. If several volumes are held before the first is frozen,
// their snapshots agree: a write in one of them began before the last hold, so all that it can depend on was
// answered before any was frozen.
type writeHold struct {
	id       string
	until    time.Time
	over     atomic.Bool
	ending   chan struct{} // closed by who sets over
	released chan struct{}
}

func newWriteHold(limit time.Duration) *writeHold {
	return &writeHold{id: rand.Text(), until: time.Now().Add(limit), ending: make(chan struct{}),
		released: make(chan struct{})}
}

// holdWrites holds them until the limit at most, or returns errHeld.
func (v *Volume) holdWrites(ctx context.Context, limit time.Duration) (*writeHold, error) {
	if limit <= 0 || limit > maxHold {
		return nil, fmt.Errorf("limit %v: %w", limit, errBadLimit)
	}
	q, err := v.snapshotQueue()
	if err == nil {
		err = q.Prepare(ctx)
	}
	if err != nil {
		return nil, err
	}
	h := newWriteHold(limit)
	if !v.held.CompareAndSwap(nil, h) {
		return nil, fmt.Errorf("volume %s: %w", v.claim.Name(), errHeld)
	}
	resume, err := v.stopWrites(ctx, h.until)
	go h.run(func() {
		resume()
		v.held.Store(nil)
	})
	if err != nil {
		h.release()
		return nil, err
	}
	return h, nil
}

// freezesDisk tells whether a snapshot has a clean file system. Where content is evicted, to freeze that may
// wait for writes that wait for the bucket to make room.
func (v *Volume) freezesDisk() bool { return v.mount.HasDevice() && v.spec.EvictAbove == 0 }

// stopWrites returns how they go on, also with an error: a Freeze goes on whose answer was not waited for.
func (v *Volume) stopWrites(ctx context.Context, until time.Time) (resume func(), _ error) {
	if !v.freezesDisk() {
		return v.mount.FS().HoldWrites(), nil
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	return func() { v.thaw(context.WithoutCancel(ctx)) }, v.mount.RunDiskOp(ctx, block.Freeze)
}

// thaw cannot fail the snapshot. The holder thaws by itself in the end.
func (v *Volume) thaw(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := v.mount.RunDiskOp(ctx, block.Thaw); err != nil {
		v.s.cfg.Logger.Warn("cannot thaw the file system after a snapshot", "volume", v.claim.Name(), "err", err)
	}
}

func (h *writeHold) run(resume func()) {
	defer close(h.released)
	select {
	case <-h.ending:
	case <-time.After(time.Until(h.until)):
	}
	resume()
}

// end has writes go on, and does not wait for that. errHoldEnded if they may have before.
func (h *writeHold) end() error {
	if h.over.Swap(true) {
		return errHoldEnded
	}
	close(h.ending)
	if !time.Now().Before(h.until) {
		return errHoldEnded
	}
	return nil
}

// release returns when writes go on. It may be called again.
func (h *writeHold) release() {
	_ = h.end()
	<-h.released
}

// hold returns the volume's of an ID, or errHoldEnded.
func (v *Volume) hold(id string) (*writeHold, error) {
	if h := v.held.Load(); h != nil && h.id == id {
		return h, nil
	}
	return nil, errHoldEnded
}
