package cachefs

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
)

// reaper removes unlinked inodes in the background once the kernel no longer references them. It also
// retries removals and truncations that failed because the disk was full.
type reaper struct {
	fs      *FS
	queue   chan meta.Ino // unlinked inodes that the kernel has forgotten
	workers sync.WaitGroup
	closing atomic.Bool

	mu       sync.Mutex          // taken after FS.mu
	unlinked map[meta.Ino]bool   // inodes whose link count is 0
	lookups  map[meta.Ino]uint64 // kernel reference counts; only maintained while known is nil
	known    func(meta.Ino) bool // asks the kernel whether it still references an inode; may be nil
	deferred map[meta.Ino]bool   // inodes to remove (true) or truncate (false) when retry fires
	retry    *time.Timer
}

func newReaper(fs *FS) *reaper {
	return &reaper{
		fs:       fs,
		queue:    make(chan meta.Ino, 1024),
		unlinked: map[meta.Ino]bool{},
		lookups:  map[meta.Ino]uint64{},
		deferred: map[meta.Ino]bool{},
		retry:    time.NewTimer(fs.cfg.RetryAfter),
	}
}

// close waits until the queue is drained and all goroutines of the reaper have exited.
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
	if unlinked {
		r.queue <- ino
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
		for ino, kind := range orphans {
			if kind == meta.OrphanUnlinked && !r.closing.Load() {
				r.reapOne(ino)
			}
		}
	})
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

// run removes the orphans that the kernel has forgotten, until the reaper is closed. It retries
// work that failed because the disk was full.
func (r *reaper) run() {
	var run reapRun
	for {
		select {
		case ino, ok := <-r.queue:
			if !ok {
				return
			}
			r.reapOne(ino)
			if run.next(time.Now()) && len(r.queue) == 0 && r.fs.Statfs().halfFree() {
				time.Sleep(reapPause)
			}
		case <-r.retry.C:
			for ino, remove := range r.takeDeferred() {
				if remove {
					r.reapOne(ino)
				} else {
					r.truncateOne(ino)
				}
			}
		}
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

// truncateOne finishes an interrupted truncation.
func (r *reaper) truncateOne(ino meta.Ino) {
	r.fs.changeMu.Lock()
	err := r.fs.endTruncate(ino)
	r.fs.changeMu.Unlock()
	r.handleResult(ino, false, err)
}

// reapOne removes an unlinked inode unless the kernel still references it.
func (r *reaper) reapOne(ino meta.Ino) {
	r.mu.Lock()
	known := r.known
	r.mu.Unlock()
	if known != nil && known(ino) {
		return // the kernel will send a FORGET later
	}
	r.handleResult(ino, true, r.fs.removeOrphan(ino))
}

// handleResult handles the outcome of a background removal or truncation. It schedules a retry
// after ENOSPC and logs other errors.
func (r *reaper) handleResult(ino meta.Ino, remove bool, err error) {
	switch {
	case err == nil, errors.Is(err, syscall.ESTALE):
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
