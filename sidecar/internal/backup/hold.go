package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/block"
)

// maxHold is the longest time that a snapshot may pause writes. The holder thaws a frozen file
// system after the same time.
const maxHold = 30 * time.Second

var (
	errBadLimit  = fmt.Errorf("must be a duration above 0 and at most %v, for example 5s", maxHold)
	errHeld      = errors.New("writes are already paused for another snapshot; retry later")
	errHoldEnded = errors.New("no snapshot was taken because the write hold had already ended; " +
		"retry with a higher limit")
)

// writeHold blocks new writes to a volume. If several volumes are held before the first snapshot is
// taken, their snapshots are mutually consistent: any write in one of them began before the last
// hold, so every write that it depends on had completed before any snapshot was taken.
type writeHold struct {
	id       string
	until    time.Time
	over     atomic.Bool
	ending   chan struct{} // closed by the goroutine that sets over
	released chan struct{}
}

func newWriteHold(limit time.Duration) *writeHold {
	return &writeHold{id: rand.Text(), until: time.Now().Add(limit), ending: make(chan struct{}),
		released: make(chan struct{})}
}

// holdWrites pauses the volume's writes for at most limit. It returns errHeld if another hold is
// active.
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
		return nil, fmt.Errorf("volume %s: %w", v.binding.Name(), errHeld)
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

// freezesDisk reports whether a snapshot freezes the file system of a block volume, so that the
// snapshot is clean. A volume that evicts data is not frozen, because the freeze could wait for
// writes that in turn wait for an upload to free disk space.
func (v *Volume) freezesDisk() bool { return v.mount.HasDevice() && !v.evicts() }

// stopWrites pauses writes and returns the function that resumes them. The caller must call resume
// even after an error, because a freeze that timed out may still take effect.
func (v *Volume) stopWrites(ctx context.Context, until time.Time) (resume func(), _ error) {
	if !v.freezesDisk() {
		return v.mount.FS().HoldWrites(), nil
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	return func() { v.thaw(context.WithoutCancel(ctx)) }, v.mount.RunDiskOp(ctx, block.Freeze)
}

// thaw unfreezes the file system. A failure does not fail the snapshot, and the holder eventually
// thaws the file system on its own.
func (v *Volume) thaw(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := v.mount.RunDiskOp(ctx, block.Thaw); err != nil {
		v.s.cfg.Logger.Warn("cannot thaw the file system after a snapshot", "volume", v.binding.Name(), "err", err)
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

// end lets writes resume without waiting for them to do so. It returns errHoldEnded if the hold had
// already ended or expired.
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

// release ends the hold and waits until writes have resumed. It is idempotent.
func (h *writeHold) release() {
	_ = h.end()
	<-h.released
}

// hold returns the volume's active hold if that hold has the given ID, and errHoldEnded otherwise.
func (v *Volume) hold(id string) (*writeHold, error) {
	if h := v.held.Load(); h != nil && h.id == id {
		return h, nil
	}
	return nil, errHoldEnded
}
