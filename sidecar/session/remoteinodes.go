package session

import (
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// The kernel discards the attributes in a reply if it has applied others since the request began, even older ones.
// Once for each version of an inode, LOOKUP or OPEN therefore expires the kernel's attributes, which discards all
// replies in flight. GETATTR must not do that, because a read would then use the old size.

const xattrCapability = "security.capability"

// maxRemoteInodes limits the entries of remoteInodes for files that are not open. Losing an entry only costs the file's cached pages.
const maxRemoteInodes = 1 << 16

// remoteInodes tracks what the kernel of a remote mount knows about each inode.
type remoteInodes struct {
	inherited    bool // a previous sidecar served the mount
	unknownOpens bool // and files may be open that are not counted
	// expireAttr is Session.known.
	expireAttr func(meta.Ino) (known bool)

	mu       sync.Mutex
	byIno    map[meta.Ino]*remoteInode
	opened   map[meta.Ino][]uint64      // the handles of each open file
	saved    *savedHandles              // a copy of opened
	naming   *sync.WaitGroup            // the requests in flight that may give the kernel an inode
	releases map[meta.Ino]chan struct{} // closed when the latest RELEASE of a file has its reply
}

// remoteInode is the latest version of an inode that the kernel was given.
type remoteInode struct {
	ctime, mtime meta.Time
	size         uint64
	flags        uint32
	// changes counts the versions. cached is its value when the kernel last dropped the file's pages, and settled
	// when the kernel could last have been left with older attributes.
	changes, cached, settled uint32
	expired                  bool // the kernel's attributes were expired, and it has been given none since
	noCapabilities           bool // they were removed from this version
	released                 bool // the owner was told that the orphan is unused
	writeLocked              bool // a write lock was granted since the file last had no locks
	attrState
	pageState
	dropState
}

func newRemoteInodes(inherited bool, expireAttr func(meta.Ino) bool) *remoteInodes {
	return &remoteInodes{inherited: inherited, expireAttr: expireAttr, byIno: map[meta.Ino]*remoteInode{}, opened: map[meta.Ino][]uint64{},
		naming: &sync.WaitGroup{}, releases: map[meta.Ino]chan struct{}{}}
}

// adopt sets where the handles are saved, and loads those of a previous sidecar.
func (t *remoteInodes) adopt(saved *savedHandles) {
	opened, complete := saved.load()
	t.saved, t.opened, t.unknownOpens = saved, opened, t.inherited && !complete
	for ino := range opened {
		t.entry(ino).paged = true
	}
}

// addHandle records an open file, unless its request was resent. t.mu must be held.
func (t *remoteInodes) addHandle(ino meta.Ino, handle uint64) {
	if !t.inherited || !slices.Contains(t.opened[ino], handle) {
		t.opened[ino] = append(t.opened[ino], handle)
		t.saved.add(ino, handle)
	}
}

// observe records attributes that the kernel is about to get. It reports whether an open file may have changed
// although its size and mtime have not, in which case the kernel would keep its pages.
func (t *remoteInodes) observe(a *cachefs.Attr, lookup bool) (hidden bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in, hidden := t.record(a)
	in.expired = lookup && t.settle(a.Ino, in)
	return hidden
}

// entry returns the state of an inode, which it adds if necessary. t.mu must be held.
func (t *remoteInodes) entry(ino meta.Ino) *remoteInode {
	in := t.byIno[ino]
	if in == nil {
		for other := range t.byIno {
			if len(t.byIno) < maxRemoteInodes+len(t.opened) {
				break
			} else if len(t.opened[other]) == 0 {
				delete(t.byIno, other)
			}
		}
		in = &remoteInode{}
		in.paged = t.unknownOpens
		t.byIno[ino] = in
	}
	return in
}

// record notes the version of an inode. t.mu must be held.
func (t *remoteInodes) record(a *cachefs.Attr) (_ *remoteInode, hidden bool) {
	in := t.entry(a.Ino)
	if in.changes == 0 || in.ctime != a.Ctime || in.size != a.Size {
		in.changes, in.noCapabilities = in.changes+1, false
	}
	hidden = in.ctime != a.Ctime && in.mtime == a.Mtime && in.size == a.Size && len(t.opened[a.Ino]) > 0
	in.ctime, in.mtime, in.size, in.flags = a.Ctime, a.Mtime, a.Size, a.Flags
	in.reach = max(in.reach, a.Size)
	return in, hidden
}

// settle keeps the kernel from using older attributes than the latest. It reports whether it had to expire the
// kernel's. t.mu must be held.
func (t *remoteInodes) settle(ino meta.Ino, in *remoteInode) (expired bool) {
	needed := in.settled != in.changes && !in.expired
	in.settled = in.changes
	return needed && t.expireAttr(ino)
}

// expire expires the kernel's attributes of inodes that have changed. Their next lookup then needs no GETATTR.
func (t *remoteInodes) expire(inos ...meta.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ino := range inos {
		if in := t.byIno[ino]; in != nil {
			in.expired = t.expireAttr(ino)
		}
	}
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
func (t *remoteInodes) named(ino meta.Ino, handle uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.byIno[ino]; in != nil {
		in.released = false
	}
	if handle != 0 {
		t.addHandle(ino, handle)
	}
}

func (t *remoteInodes) forget(ino meta.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byIno, ino)
}

func (t *remoteInodes) tracks(ino meta.Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byIno[ino] != nil
}

// lacksXattr reports whether an inode is known not to have an ACL or capabilities. That knowledge is as recent as
// the kernel's attributes.
func (t *remoteInodes) lacksXattr(ino meta.Ino, name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch in := t.byIno[ino]; {
	case in == nil:
		return false
	case name == xattrCapability:
		return in.flags&meta.FlagPlain != 0 || in.noCapabilities
	default:
		observed := in.changes > 0 // not yet for a file that an earlier sidecar has opened
		return observed && in.flags&(meta.FlagAccessACL|meta.FlagDefaultACL) == 0 &&
			strings.HasPrefix(name, "system.posix_acl_")
	}
}

func (t *remoteInodes) removedCapabilities(ino meta.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.byIno[ino]; in != nil {
		in.noCapabilities = true
	}
}

// open records a handle of a file with the given attributes, which the kernel does not get. It reports whether the
// kernel's cached pages are current.
func (t *remoteInodes) open(a *cachefs.Attr, handle uint64) (current bool, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in, _ := t.record(a) // the kernel drops the pages of any changed file
	if in.released && a.Nlink == 0 {
		return false, syscall.ESTALE // the kernel looks up the name again
	}
	t.addHandle(a.Ino, handle)
	in.expired = t.settle(a.Ino, in) || in.expired
	if in.unbacked {
		in.unbacked, in.expired = false, in.expired || t.expireAttr(a.Ino)
	}
	current, in.cached, in.checked = in.changes == in.cached, in.changes, a.Ctime
	return current, nil
}

// close forgets a file handle. That of an earlier sidecar may be unknown.
func (t *remoteInodes) close(ino meta.Ino, handle uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.saved.remove(handle)
	if t.opened[ino] = slices.DeleteFunc(t.opened[ino], func(h uint64) bool { return h == handle }); len(t.opened[ino]) == 0 {
		delete(t.opened, ino)
	}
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
