package session

import (
	"context"
	"errors"
	"syscall"
	"time"
)

// syncRetryDelay is the delay between two attempts to commit a change on a full disk.
const syncRetryDelay = 100 * time.Millisecond

// needsCommit reports whether the reply to the current request must wait for a quorum. That includes
// a resent request, whose record the previous process may not have committed.
func (w *worker) needsCommit(opcode uint32) bool {
	if w.async.dsync && w.caller.Changed {
		return true
	}
	// A Device saves no replies, and so does not set Changed. A remote owner replies after its commit.
	return w.s.cfg.SyncWrites && !w.s.forwards() && (w.caller.Changed || w.s.cfg.Device != nil && changes(opcode))
}

// awaitCommit holds back the reply in w.out[:n] until the change is durable, and returns the length
// of the final reply. Like an fsync, it lends its buffers if the wait is long.
//
// The change is already visible, so an error would leave the kernel's caches stale. ENOSPC is
// therefore retried. Any other error is final for the whole volume.
func (w *worker) awaitCommit(unique uint64, n int) (int, error) {
	err := w.keepingReply(n, func() error {
		w.waits++
		w.bufMu.Unlock()
		defer w.bufMu.Lock()
		err := w.fs.Sync(context.Background(), &w.caller)
		for errors.Is(err, syscall.ENOSPC) && !w.s.stopping.Load() {
			time.Sleep(syncRetryDelay)
			err = w.fs.Sync(context.Background(), &w.caller)
		}
		return err
	})
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, syscall.ENOSPC):
		return 0, errLeftToSuccessor
	}
	return w.replyStatus(unique, w.status(err)), nil
}
