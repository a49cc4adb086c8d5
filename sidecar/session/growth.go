package session

import (
	"encoding/binary"
	"maps"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/meta"
)

// The kernel finishes a truncate, fallocate or copy_file_range that extends a file only after the
// reply: it raises its own size of the file, and recent kernels then zero the cached pages past the
// old end. stat, however, shows whatever size GETATTR returns. A process that saw the new size early
// and stored to a mapping would lose the store, or get SIGBUS. Therefore:
//
//  1. Such a request marks the file as growing until growthWindow after its reply. So does a write,
//     but only to a file that has been written through a mapping, because step 3 would slow down
//     every application that alternates appends and stat calls.
//  2. A truncate of a file that may be mapped also expires the kernel's cached attributes, because
//     the kernel shows the new size just before it zeroes the pages.
//  3. The reply to a GETATTR of a growing file waits until the kernel has released the file's inode
//     lock, which the extending call holds to its end.
const (
	// growthWindow is how long after the reply the kernel is assumed to have finished.
	growthWindow = time.Second
	// unlockTimeout limits step 3, because the permission check of setxattr holds the lock itself.
	unlockTimeout = 250 * time.Millisecond
	// resendTime is how long a takeover is assumed to need for step 1 of the resent requests.
	resendTime = 20 * time.Millisecond
	// minSweep is the number of entries at which growths first looks for expired ones.
	minSweep = 1024
)

// growths holds the files that are growing.
type growths struct {
	mu sync.Mutex
	// replied has the time of each file's last reply, or the zero time while its request is served.
	// The inode lock allows only one such request per file.
	replied map[uint64]time.Time
	sweepAt int // number of entries at which expired ones are next removed
}

func expired(replied time.Time) bool { return !replied.IsZero() && time.Since(replied) > growthWindow }

func (g *growths) set(node uint64, replied time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.replied == nil {
		g.replied = map[uint64]time.Time{}
	}
	if len(g.replied) >= g.sweepAt {
		maps.DeleteFunc(g.replied, func(_ uint64, at time.Time) bool { return expired(at) })
		g.sweepAt = max(minSweep, 2*len(g.replied))
	}
	g.replied[node] = replied
}

func (g *growths) get(node uint64) (replied time.Time, growing bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	replied, growing = g.replied[node]
	return replied, growing && !expired(replied)
}

// finished records that the kernel has finished the growth that get returned.
func (g *growths) finished(node uint64, replied time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !replied.IsZero() && g.replied[node].Equal(replied) {
		delete(g.replied, node)
	}
}

// noteGrowth implements step 1 for a request that makes a file at least size bytes long. It must be
// called before the change, and reports whether the file may grow.
func (w *worker) noteGrowth(node, size uint64) bool {
	a, err := w.fs.Attr(meta.Ino(node))
	if err != nil || size <= a.Size && !w.resent {
		return false
	}
	w.markGrowing(node)
	return true
}

// markGrowing implements step 1 without knowing the size, which costs a shared mount a round trip.
func (w *worker) markGrowing(node uint64) {
	w.grows = node
	w.s.growths.set(node, time.Time{})
}

// holdNewSize implements step 3 for a GETATTR whose attributes were just read.
func (w *worker) holdNewSize(in *fuse.GetAttrIn, attr *fuse.Attr) {
	// Only read and lseek send a file handle. They use the kernel's size, and lseek holds the lock.
	if attr.Mode&syscall.S_IFMT != syscall.S_IFREG || in.Flags()&fuse.FUSE_GETATTR_FH != 0 {
		return
	}
	node := in.NodeId
	_, growing := w.s.growths.get(node)
	resent := time.Until(w.s.tookOver.Add(resendTime))
	if growing || resent > 0 {
		w.beforeReply = func() bool {
			time.Sleep(resent)
			return w.s.awaitGrowth(node)
		}
	}
}

// awaitGrowth waits until the kernel has finished extending a file. It returns false if the session
// is stopping.
func (s *Session) awaitGrowth(node uint64) bool {
	replied, growing := s.growths.get(node)
	if !growing {
		return true
	}
	done, serving := s.notifyAndWait(awaitInodeLock(node), unlockTimeout)
	if done {
		s.growths.finished(node, replied)
	}
	return serving
}

// awaitInodeLock returns a notification that returns once the kernel has acquired the inode lock of
// a regular file. It asks to invalidate a name in the file (fuse_notify_inval_entry_out), which the
// kernel rejects with ENOTDIR after it has taken the lock.
func awaitInodeLock(node uint64) []byte {
	const name = "nothing" // gives the message the length that the notifier's helper requires
	out := binary.LittleEndian.AppendUint64(nil, node)
	out = binary.LittleEndian.AppendUint64(out, uint64(len(name))) // namelen, flags
	return notification(notifyInvalEntry, append(out, name+"\x00"...))
}
