package session

import (
	"encoding/binary"
	"slices"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// maxRemoteInodes limits the entries of remoteInodes. Losing an entry only costs the file's cached pages.
const maxRemoteInodes = 1 << 16

// remoteInodes tracks what the kernel of a remote mount knows about each inode.
type remoteInodes struct {
	inherited bool // a previous sidecar served the mount, so files may be open that are not counted

	mu       sync.Mutex
	byIno    map[meta.Ino]*remoteInode
	opened   map[meta.Ino][]uint64      // the handles of each open file
	naming   *sync.WaitGroup            // the requests in flight that may give the kernel an inode
	releases map[meta.Ino]chan struct{} // closed when the latest RELEASE of a file has its reply
}

// remoteInode is the latest version of an inode that the kernel was given.
type remoteInode struct {
	ctime, mtime meta.Time
	size         uint64
	flags        uint32
	// changes counts the versions, and cached is its value when the kernel last dropped the file's pages.
	changes, cached uint32
	released        bool // the owner was told that the orphan is unused
	early           bool // the latest lookup was served from the lookahead
	writeLocked     bool // a write lock was granted since the file last had no locks
}

func newRemoteInodes(inherited bool) *remoteInodes {
	return &remoteInodes{inherited: inherited, byIno: map[meta.Ino]*remoteInode{}, opened: map[meta.Ino][]uint64{},
		naming: &sync.WaitGroup{}, releases: map[meta.Ino]chan struct{}{}}
}

// observe records attributes that the owner has sent. It reports whether an open file may have changed
// although its size and mtime have not, in which case the kernel would keep its pages.
func (t *remoteInodes) observe(a *cachefs.Attr) (hidden bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.byIno[a.Ino]
	if in == nil {
		for other := range t.byIno {
			if len(t.byIno) < maxRemoteInodes {
				break
			}
			delete(t.byIno, other)
		}
		in = &remoteInode{}
		t.byIno[a.Ino] = in
	}
	if in.changes == 0 || in.ctime != a.Ctime || in.size != a.Size {
		in.changes++
	}
	hidden = in.ctime != a.Ctime && in.mtime == a.Mtime && in.size == a.Size && len(t.opened[a.Ino]) > 0
	in.ctime, in.mtime, in.size, in.flags = a.Ctime, a.Mtime, a.Size, a.Flags
	return hidden
}

// observeEarly is like observe for attributes from the lookahead. It refuses those of a file that is open or
// was given up, because the kernel may have newer ones.
func (t *remoteInodes) observeEarly(a *cachefs.Attr) bool {
	t.mu.Lock()
	in := t.byIno[a.Ino]
	usable := len(t.opened[a.Ino]) == 0 && (in == nil || !in.released)
	t.mu.Unlock()
	if usable {
		t.observe(a)
	}
	return usable
}

// beginNaming must be called before a request that may give the kernel an inode. The caller must call
// Done after named.
func (t *remoteInodes) beginNaming() *sync.WaitGroup {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.naming.Add(1)
	return t.naming
}

// named records that the kernel gets an inode. If handle is not 0, the file is also open.
func (t *remoteInodes) named(ino meta.Ino, handle uint64, early bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.byIno[ino]; in != nil {
		in.released, in.early = false, early
	}
	if handle != 0 {
		t.opened[ino] = append(t.opened[ino], handle)
	}
}

func (t *remoteInodes) forget(ino meta.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byIno, ino)
}

// flags returns the flags of an inode, which are as recent as the kernel's attributes.
func (t *remoteInodes) flags(ino meta.Ino) (flags uint32, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.byIno[ino]; in != nil {
		return in.flags, true
	}
	return 0, false
}

// open records a file handle, and reports whether the kernel's cached pages are current. If the kernel
// was given several versions, it may have kept the older attributes, so open calls expire.
func (t *remoteInodes) open(ino meta.Ino, handle uint64, expire func(meta.Ino) bool) (current bool, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.byIno[ino]
	if in != nil && (in.released || in.early) {
		in.early = false
		return false, syscall.ESTALE // the kernel looks up the name again
	}
	t.opened[ino] = append(t.opened[ino], handle)
	if in == nil || in.changes > 1 && in.changes != in.cached {
		expire(ino)
	}
	if in != nil {
		current, in.cached = in.changes == in.cached, in.changes
	}
	return current, nil
}

// close forgets a file handle. That of an earlier sidecar is unknown.
func (t *remoteInodes) close(ino meta.Ino, handle uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.opened[ino] = slices.DeleteFunc(t.opened[ino], func(h uint64) bool { return h == handle }); len(t.opened[ino]) == 0 {
		delete(t.opened, ino)
	}
}

// refresh calls drop unless the kernel's cached pages of a file are current, and returns its result.
func (t *remoteInodes) refresh(ino meta.Ino, drop func() bool) bool {
	t.mu.Lock()
	in := t.byIno[ino]
	if in == nil {
		in = &remoteInode{changes: 1}
	}
	changes, current := in.changes, in.changes == in.cached
	t.mu.Unlock()
	if !current && !drop() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	in.cached = changes
	return true
}

// setWriteLocked records whether the mount may hold a write lock on a file.
func (t *remoteInodes) setWriteLocked(ino meta.Ino, locked bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.byIno[ino]; in != nil {
		in.writeLocked = locked
	}
}

func (t *remoteInodes) mayBeWriteLocked(ino meta.Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.byIno[ino]
	return t.inherited || in == nil || in.writeLocked
}

// beginRelease announces a RELEASE that waits for the owner. close(2) does not wait for it, but the next
// lock on the file must.
func (t *remoteInodes) beginRelease(ino meta.Ino) (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	earlier, done := t.releases[ino], make(chan struct{})
	t.releases[ino] = done
	return func() {
		if earlier != nil {
			<-earlier
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if close(done); t.releases[ino] == done {
			delete(t.releases, ino)
		}
	}
}

func (t *remoteInodes) awaitReleases(ino meta.Ino) {
	t.mu.Lock()
	done := t.releases[ino]
	t.mu.Unlock()
	if done != nil {
		<-done
	}
}

// unusedOrphans returns those of some unlinked inodes that the owner may remove. The kernel keeps an
// inode for as long as it caches a name of it, which no longer exists. It is therefore asked to drop
// such inodes first. Before Linux 6.18 it cannot, and only the open files are known to be in use.
func (s *Session) unusedOrphans(inos []meta.Ino) []meta.Ino {
	t := s.remote.inodes
	t.mu.Lock()
	earlier := t.naming
	t.naming = &sync.WaitGroup{}
	t.mu.Unlock()
	earlier.Wait()
	inos = slices.DeleteFunc(inos, t.isOpen)
	if canPrune := s.prune(inos); canPrune || t.inherited {
		inos = slices.DeleteFunc(inos, s.known)
	}
	return slices.DeleteFunc(inos, func(ino meta.Ino) bool { return !t.release(ino) })
}

func (t *remoteInodes) isOpen(ino meta.Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.opened[ino]) > 0
}

// release makes later opens of a file fail, unless it is open. It reports whether it did.
func (t *remoteInodes) release(ino meta.Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.opened[ino]) > 0 {
		return false
	} else if in := t.byIno[ino]; in != nil {
		in.released = true
	}
	return true
}

// prune makes the kernel drop the unused ones of some inodes, and reports whether it supports that.
func (s *Session) prune(inos []meta.Ino) bool {
	const notifyPrune = 9
	body := make([]byte, 16, 24) // count, padding, spare
	if s.notify(notifyPrune, body) != nil {
		return false
	}
	body[0] = 1
	for _, ino := range inos {
		if s.known(ino) {
			s.notifyAndWait(notification(notifyPrune, binary.LittleEndian.AppendUint64(body, uint64(ino))), noLimit)
		}
	}
	return true
}
