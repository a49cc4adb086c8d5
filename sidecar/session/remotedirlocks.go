package session

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/time/rate"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

const (
	// dirLocksEvery is how often the kernel's locks are compared while that can matter.
	dirLocksEvery = time.Second
	// promptChecks is the burst of step 2, which gains one for each dirLocksEvery.
	promptChecks = 16
	// dirLocksTimeout limits a request to the holder.
	dirLocksTimeout = 5 * time.Second
	// maxLockedBefore limits the directories that a mount remembers as locked before.
	maxLockedBefore = 1024
	// dirHandle is the handle of all uses of directories, which belong to the mount as a whole.
	dirHandle = 1
)

// directoryLocks extends flock(2) on directories to other mounts. The kernel grants such a lock by itself, so the
// second holder can only be stopped afterward:
//
//  1. A comparison reads the kernel's locks through the holder, and has the owner record them as uses. If another
//     mount has a conflicting one, or has made a change under one since this lock may have been taken, this mount's
//     changes fail with EBUSY until its own lock is gone.
//  2. The first change after a directory was opened waits for a comparison, unless the directory has been listed.
//     That takes some milliseconds, so its rate is limited. While a directory that was locked before is open
//     without a known lock, every change waits for one.
//  3. Other comparisons run in the background: for a directory that stays open, and while the mount has such a lock.
type directoryLocks struct {
	s       *Session
	prompt  *rate.Limiter
	due     chan struct{} // wakes watch
	changed atomic.Bool   // the mount has changed the volume since the last comparison
	refused atomic.Bool   // held has a lock that the owner has refused

	// comparing is held during a comparison.
	comparing sync.Mutex
	held      map[meta.Ino]cachefs.Use // 0 for a lock that the owner has refused
	disabled  bool                     // the holder cannot read the locks

	mu       sync.Mutex
	open     map[uint64]openDirectory // by handle
	unlisted map[uint64]bool          // the handles that step 2 applies to
	// lockedBefore has the directories that have had a lock. The value reports whether held has it now.
	lockedBefore map[meta.Ino]bool
}

type openDirectory struct {
	ino      meta.Ino
	opened   time.Time
	unlocked time.Time // the latest time at which the handle certainly had no lock
	compared bool
}

func newDirectoryLocks(s *Session) *directoryLocks {
	d := &directoryLocks{s: s, prompt: rate.NewLimiter(rate.Every(dirLocksEvery), promptChecks), due: make(chan struct{}, 1),
		held: map[meta.Ino]cachefs.Use{}, disabled: s.cfg.DirectoryLocks == nil, open: map[uint64]openDirectory{},
		unlisted: map[uint64]bool{}, lockedBefore: map[meta.Ino]bool{}}
	if s.cfg.Init != nil { // the previous sidecar may have refused changes
		d.unlisted[0] = true
	}
	return d
}

// OpenDir sets no flags, so that the kernel does not cache listings.
func (r remoteWorker) OpenDir(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	d := r.w.s.remote.dirLocks
	out.Fh = r.w.caller.Unique
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	d.open[out.Fh], d.unlisted[out.Fh] = openDirectory{ino: meta.Ino(in.NodeId), opened: now, unlocked: now}, true
	signal(d.due)
	return fuse.OK
}

// ReleaseDir ends the use of a directory at once, so that another mount can lock it next.
func (r remoteWorker) ReleaseDir(in *fuse.ReleaseIn) {
	d, ino := r.w.s.remote.dirLocks, meta.Ino(in.NodeId)
	d.mu.Lock()
	delete(d.open, in.Fh)
	delete(d.unlisted, in.Fh)
	d.mu.Unlock()
	if !r.w.s.remote.client.MayHoldLocks(ino) && !d.refused.Load() {
		return
	}
	go func() { // ends with the comparison
		d.comparing.Lock()
		defer d.comparing.Unlock()
		if r.inodes.inherited || d.isOpen(ino) {
			d.compare()
		} else {
			d.end(ino)
		}
	}()
}

func (d *directoryLocks) isOpen(ino meta.Ino) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, dir := range d.open {
		if dir.ino == ino {
			return true
		}
	}
	return false
}

func (d *directoryLocks) listed(handle uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.unlisted, handle)
}

// admit implements steps 1 and 2 for a change of the volume.
func (d *directoryLocks) admit() error {
	d.changed.Store(true)
	if !d.hasUnlisted() && !d.refused.Load() && !d.expectsLock() {
		return nil
	}
	d.comparing.Lock()
	defer d.comparing.Unlock()
	if d.refused.Load() || d.expectsLock() || d.hasUnlisted() && d.prompt.Allow() {
		d.compare()
	}
	if d.refused.Load() {
		return syscall.EBUSY
	}
	return nil
}

func (d *directoryLocks) hasUnlisted() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.unlisted) > 0
}

// expectsLock reports whether a directory that was locked before is open without a known lock.
func (d *directoryLocks) expectsLock() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.lockedBefore) == 0 {
		return false
	}
	for _, dir := range d.open {
		if held, before := d.lockedBefore[dir.ino]; before && !held {
			return true
		}
	}
	return false
}

func (d *directoryLocks) setLocked(ino meta.Ino, held bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.lockedBefore) >= maxLockedBefore {
		maps.DeleteFunc(d.lockedBefore, func(_ meta.Ino, held bool) bool { return !held })
	}
	d.lockedBefore[ino] = held
}

// lockedSince returns the earliest time at which the current lock on a directory can have been taken.
func (d *directoryLocks) lockedSince(ino meta.Ino) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	since := time.Now() // the handle may be that of an earlier sidecar
	for _, dir := range d.open {
		if dir.ino == ino && dir.unlocked.Before(since) {
			since = dir.unlocked
		}
	}
	return since
}

// compare implements step 1. d.comparing must be held.
func (d *directoryLocks) compare() {
	d.changed.Store(false)
	d.mu.Lock()
	covered := maps.Clone(d.open)
	d.mu.Unlock()
	began := time.Now()
	locks, ok := d.read()
	if ok {
		for ino := range d.held {
			if locks[ino] == 0 {
				d.end(ino)
			}
		}
		for ino, use := range locks {
			if earlier, known := d.held[ino]; !known || earlier != 0 && earlier != use {
				d.begin(ino, use)
			}
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.unlisted, 0)
	for handle := range covered {
		if dir, isOpen := d.open[handle]; isOpen {
			if dir.compared = true; ok && locks[dir.ino] == 0 {
				dir.unlocked = began
			}
			d.open[handle] = dir
			delete(d.unlisted, handle)
		}
	}
}

// read returns the kernel's locks. d.comparing must be held.
func (d *directoryLocks) read() (_ map[meta.Ino]cachefs.Use, ok bool) {
	if d.disabled {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(context.Background(), dirLocksTimeout)
	defer cancel()
	list, err := d.s.cfg.DirectoryLocks(ctx)
	if refusal, refused := errors.AsType[*holder.RefusedError](err); refused && refusal.Code != holder.CodeUnknownVolume {
		d.disabled = true
		d.s.cfg.Logger.Warn("locks on directories exclude only this pod's processes; upgrade the node plugin, and restart the pod",
			"volume", d.s.cfg.Volume, "err", err)
	}
	locks := map[meta.Ino]cachefs.Use{}
	for _, l := range list {
		if locks[meta.Ino(l.Ino)] = cachefs.UseDirShared; l.Exclusive {
			locks[meta.Ino(l.Ino)] = cachefs.UseDirExclusive
		}
	}
	return locks, err == nil
}

// begin has the owner record a lock. d.comparing must be held.
func (d *directoryLocks) begin(ino meta.Ino, use cachefs.Use) {
	m, earlier := d.s.remote, d.held[ino]
	reply, err := m.client.Do(useRequest(ino, use, dirHandle))
	if err == nil && earlier == 0 && reply.Overlaps(d.lockedSince(ino)) {
		withdrawal := useRequest(ino, use, dirHandle)
		withdrawal.Flags = remote.Overlapped
		reply, err = m.client.Do(withdrawal)
	}
	if err != nil {
		return
	} else if earlier != 0 {
		m.endUse(ino, earlier, dirHandle)
	}
	d.setLocked(ino, true)
	if d.held[ino] = use; errors.Is(reply.Err(), syscall.EBUSY) {
		d.held[ino] = 0
		d.refused.Store(true)
	}
}

// end has the owner forget a lock. d.comparing must be held.
func (d *directoryLocks) end(ino meta.Ino) {
	use, known := d.held[ino]
	if !known {
		return
	}
	d.setLocked(ino, false)
	if delete(d.held, ino); use != 0 { // an error means that the client has ended
		_, _ = d.s.remote.client.Do(&remote.Request{Op: remote.OpRelease, Ino: ino, Lock: use.Lock(dirHandle)})
		return
	}
	for _, use := range d.held {
		if use == 0 {
			return
		}
	}
	d.refused.Store(false)
}

// watch implements step 3 until ctx, which is that of the client, ends.
func (d *directoryLocks) watch(ctx context.Context) {
	if d.s.remote.inodes.inherited {
		d.inherit(ctx)
	}
	for backoff.Sleep(ctx, dirLocksEvery) {
		d.comparing.Lock()
		due, idle := d.review()
		if due || len(d.held) > 0 {
			d.compare()
		}
		idle = idle && len(d.held) == 0
		if d.comparing.Unlock(); idle {
			select {
			case <-d.due:
			case <-ctx.Done():
			}
		}
	}
}

// review reports whether a directory that has stayed open needs a comparison, and whether none is open.
func (d *directoryLocks) review() (due, idle bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, dir := range d.open {
		if time.Since(dir.opened) > dirLocksEvery/2 && (!dir.compared || d.changed.Load()) {
			return true, false
		}
	}
	return false, len(d.open) == 0
}

// inherit compares the locks that an earlier sidecar has reported.
func (d *directoryLocks) inherit(ctx context.Context) {
	client := d.s.remote.client
	if client.AwaitOwner(ctx) != nil {
		return
	}
	var dirs []meta.Ino
	for _, ino := range client.LockedFiles() {
		reply, err := client.Do(&remote.Request{Op: remote.OpGetAttr, Ino: ino})
		if err == nil && reply.Inode.Mode&syscall.S_IFMT == syscall.S_IFDIR {
			dirs = append(dirs, ino)
		}
	}
	d.comparing.Lock()
	defer d.comparing.Unlock()
	locks, ok := d.read()
	for _, ino := range dirs {
		if _, known := d.held[ino]; !known && (locks[ino] == 0 || !ok) {
			d.held[ino] = cachefs.UseDirShared // the comparison ends it
		}
	}
	d.compare()
}
