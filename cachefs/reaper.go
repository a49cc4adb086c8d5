package cachefs

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
)

// reaper removes unlinked inodes in the background once the kernel no longer references them. One
// goroutine runs the first step of each removal. Another finishes large removals and interrupted
// truncations, and retries those that failed because the disk was full.
type reaper struct {
	fs      *FS
	queue   chan meta.Ino // unlinked inodes that the kernel has forgotten
	wake    chan struct{} // signals work in deferred
	workers sync.WaitGroup
	closing atomic.Bool

	mu       sync.Mutex          // taken after FS.mu
	unlinked map[meta.Ino]bool   // inodes whose link count is 0
	lookups  map[meta.Ino]uint64 // kernel reference counts; only maintained while known is nil
	known    func(meta.Ino) bool // asks the kernel whether it still references an inode; may be nil
	deferred map[meta.Ino]bool   // inodes to remove (true) or truncate (false) after wake or retry
	retry    *time.Timer
	// progress is closed after each step while deferred work is due or running, and is nil otherwise.
	progress chan struct{}
	hasFreed bool // progress has been set at least once
}

func newReaper(fs *FS) *reaper {
	return &reaper{
		fs:       fs,
		queue:    make(chan meta.Ino, 1024),
		wake:     make(chan struct{}, 1),
		unlinked: map[meta.Ino]bool{},
		lookups:  map[meta.Ino]uint64{},
		deferred: map[meta.Ino]bool{},
		retry:    time.NewTimer(fs.cfg.RetryAfter),
	}
}

func (r *reaper) start() {
	r.workers.Go(r.run)
	r.workers.Go(r.runDeferred)
}

// close waits until the queue is drained and all goroutines of the reaper have exited. The next
// process continues a long operation.
func (r *reaper) close() {
	close(r.queue)
	r.workers.Wait()
	r.retry.Stop()
}

// addRef counts one kernel reference to ino, unless the kernel can be queried instead.
func (r *reaper) addRef(ino meta.Ino) {
	r.mu.Lock()
	if r.known == nil {
		r.lookups[ino]++
	}
	r.mu.Unlock()
}

// dropRefs releases n kernel references, and queues an unlinked inode when none remain.
func (r *reaper) dropRefs(ino meta.Ino, n uint64) {
	r.mu.Lock()
	left := r.lookups[ino]
	if left > n {
		r.lookups[ino] = left - n
		r.mu.Unlock()
		return
	}
	delete(r.lookups, ino)
	unlinked := r.unlinked[ino]
	r.mu.Unlock()
	if !unlinked {
		return
	}
	select {
	case r.queue <- ino:
	default: // a FORGET must not block a worker of the mount
		r.continueSoon(ino, true)
	}
}

// setKnown installs the function that queries the kernel for references.
func (r *reaper) setKnown(known func(meta.Ino) bool) {
	r.mu.Lock()
	r.known = known
	r.mu.Unlock()
}

// reapInherited removes, in the background, the unlinked files that a previous process left behind
// and that the kernel no longer references.
func (r *reaper) reapInherited() {
	orphans, err := r.fs.orphans()
	if err != nil {
		r.fs.cfg.Logger.Error("cannot list unlinked files; their space is not freed until the sidecar restarts", "err", err)
	}
	for ino, kind := range orphans {
		if kind == meta.OrphanUnlinked {
			r.setLinked(ino, false)
		}
	}
	r.workers.Go(func() {
		var unchanged []meta.Ino
		for ino, kind := range orphans {
			if kind != meta.OrphanUnlinked || r.closing.Load() {
				continue
			} else if a, err := r.fs.Attr(ino); err == nil && a.Size == 0 && a.Ctime == a.Btime {
				unchanged = append(unchanged, ino)
			} else {
				r.reapOne(ino)
			}
		}
		r.reapAfterResend(unchanged)
	})
}

// reapAfterResend is like reapOne for inherited files that were never changed, once the kernel has had time to
// resend its requests. The kernel does not know an O_TMPFILE file until it receives the response.
func (r *reaper) reapAfterResend(unchanged []meta.Ino) {
	const resendDelays = 30 // in units of Config.RetryAfter
	select {
	case <-r.fs.fetches.Done():
	case <-time.After(resendDelays * r.fs.cfg.RetryAfter):
	}
	for _, ino := range unchanged {
		if r.fs.fetches.Err() == nil {
			r.reapOne(ino)
		}
	}
}

// setLinked records whether an inode has a name. Inodes without a name are removed when the kernel
// forgets them.
func (r *reaper) setLinked(ino meta.Ino, has bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if has {
		delete(r.unlinked, ino)
	} else {
		r.unlinked[ino] = true
	}
}

// run removes the orphans that the kernel has forgotten, until the reaper is closed.
func (r *reaper) run() {
	var run reapRun
	for ino := range r.queue {
		r.reapOne(ino)
		if run.next(time.Now()) && len(r.queue) == 0 && r.fs.Statfs().halfFree() {
			time.Sleep(reapPause)
		}
	}
}

// runDeferred finishes removals and truncations, until the FS is closed.
func (r *reaper) runDeferred() {
	for {
		select {
		case <-r.fs.fetches.Done():
			return
		case <-r.wake:
		case <-r.retry.C:
		}
		for ino, remove := range r.takeDeferred() {
			if !r.closing.Load() {
				remove = remove && !r.inUse(ino)
				r.handleResult(ino, remove, r.fs.finishOrphan(ino, remove))
			}
		}
		r.mu.Lock()
		if len(r.wake) == 0 && r.progress != nil {
			close(r.progress)
			r.progress = nil
		}
		r.mu.Unlock()
	}
}

// continueSoon passes the remaining steps of a removal or truncation to runDeferred.
func (r *reaper) continueSoon(ino meta.Ino, remove bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deferred[ino] = r.deferred[ino] || remove
	if r.hasFreed = true; r.progress == nil {
		r.progress = make(chan struct{})
	}
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// freeing returns a channel that is closed after the next step, or nil if no space is being freed in
// the background. ever reports whether any has been.
func (r *reaper) freeing() (progress <-chan struct{}, ever bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.progress, r.hasFreed
}

// reportProgress wakes the operations that wait for space.
func (r *reaper) reportProgress() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.progress != nil {
		close(r.progress)
		r.progress = make(chan struct{})
	}
}

// retryLater schedules another attempt to remove or truncate a file after the disk was full. Other
// writers may be waiting for the space that this would free.
func (r *reaper) retryLater(ino meta.Ino, remove bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deferred[ino] = r.deferred[ino] || remove
	r.retry.Reset(r.fs.cfg.RetryAfter)
}

func (r *reaper) takeDeferred() map[meta.Ino]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	deferred := r.deferred
	r.deferred = map[meta.Ino]bool{}
	return deferred
}

// inUse reports whether the kernel still references an inode. It will then send a FORGET later.
func (r *reaper) inUse(ino meta.Ino) bool {
	r.mu.Lock()
	known := r.known
	r.mu.Unlock()
	return known != nil && known(ino)
}

// reapOne begins to remove an unlinked inode unless the kernel still references it.
func (r *reaper) reapOne(ino meta.Ino) {
	if !r.inUse(ino) {
		r.handleResult(ino, true, r.fs.removeOrphan(ino))
	}
}

// handleResult handles the outcome of a background removal or truncation. It schedules a retry
// after ENOSPC and logs other errors.
func (r *reaper) handleResult(ino meta.Ino, remove bool, err error) {
	switch {
	case err == nil, errors.Is(err, syscall.ESTALE), errors.Is(err, context.Canceled):
	case errors.Is(err, syscall.ENOSPC):
		r.retryLater(ino, remove)
	default:
		r.fs.cfg.Logger.Error("cannot free the space of an unlinked or truncated file until the sidecar restarts",
			"inode", ino, "err", err)
	}
}

// While a directory tree is being deleted, the reaper lets orphans accumulate for reapPause,
// because waking up for each one costs more than the removal. It does not pause before longReapRun
// orphans have arrived, or when the next write may need their space.
const (
	reapPause   = 10 * time.Millisecond
	longReapRun = 32
)

func (s Statfs) halfFree() bool { return s.Avail > s.Size/2 && s.Files < s.Inodes/2 }

// reapRun counts orphans that arrive in quick succession.
type reapRun struct {
	length int
	last   time.Time
}

func (r *reapRun) next(now time.Time) (long bool) {
	if now.Sub(r.last) > 2*reapPause {
		r.length = 0
	}
	r.length, r.last = r.length+1, now
	return r.length > longReapRun
}
