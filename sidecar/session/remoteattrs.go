package session

import (
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

// Before a read, the kernel refreshes a file's attributes if they have expired, and drops its pages if they have
// changed. A read therefore sees every write that has returned, if the kernel keeps attributes only under a grant:
//
//  1. An open file gets a timeout only while the client's grant and lease cover it. The end of the grant expires the
//     attributes before the owner lets the change return.
//  2. The first reply with a new version gets none. Expiring it would make the kernel discard the reply, and read
//     with the version before. Nor does a reply during a drop (remotedrops.go), for which each read must wait.
//  3. Any other file always gets a timeout, because LOOKUP precedes each use. If no grant covers it, OPEN expires it.
//  4. The kernel accepts the mtime in the reply to SETATTR without dropping pages, which would hide the writes of
//     other mounts. For an open file, that reply therefore has an inexact mtime and no timeout. A notification
//     cannot replace this, because a truncation blocks the writeback for which the notification would wait.

// attrState is the part of a remoteInode for these rules.
type attrState struct {
	given    uint32 // remoteInode.changes when the kernel last received attributes
	covered  bool   // the kernel may have attributes under a grant
	unbacked bool   // or without one
}

// mayBeOpen reports whether rules 1, 2 and 4 apply. t.mu must be held.
func (t *remoteInodes) mayBeOpen(ino meta.Ino) bool { return t.unknownOpens || len(t.opened[ino]) > 0 }

// timeout returns how long the kernel may keep attributes that it is about to get.
func (t *remoteInodes) timeout(a *cachefs.Attr, client *remote.Client) time.Duration {
	if a.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return remoteCacheTime
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.entry(a.Ino)
	isNew := in.given != in.changes
	if !in.expired {
		in.given = in.changes
	}
	switch covered := client.Covers(a); {
	case covered && (!isNew && in.dropped == nil || len(t.opened[a.Ino]) == 0):
		in.covered, in.unbacked = true, false
	case t.mayBeOpen(a.Ino):
		return 0
	default:
		in.unbacked = true
	}
	return remote.KernelCacheTime
}

// createdTimeout is timeout for the reply to a CREATE, which has no grant. A handle that cannot read gets one anyway
// for an empty file, because many programs call fstat after each open.
func (t *remoteInodes) createdTimeout(a *cachefs.Attr, flags uint32) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.entry(a.Ino)
	if in.checked = a.Ctime; flags&syscall.O_ACCMODE != syscall.O_WRONLY || a.Size > 0 || len(t.opened[a.Ino]) > 1 {
		return 0
	}
	in.unbacked = true
	return remote.KernelCacheTime
}

// deferVersion applies rule 4 to the reply to a SETATTR. The next GETATTR then has the first true version.
func (t *remoteInodes) deferVersion(ino meta.Ino, out *fuse.AttrOut) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if out.IsRegular() && t.mayBeOpen(ino) {
		t.entry(ino).given = 0
		out.Mtimensec ^= 1
		out.SetTimeout(0)
	}
}

// withdraw implements remote.Client.OnWithdrawal. It reports whether any of the files may be open.
func (t *remoteInodes) withdraw(w remote.Withdrawal) (open bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.Inos == nil {
		for ino, in := range t.byIno {
			t.uncover(ino, in, w.Leased)
		}
		return true
	}
	for _, ino := range w.Inos {
		if in := t.byIno[ino]; in != nil {
			t.uncover(ino, in, w.Leased)
		}
		open = open || t.mayBeOpen(ino)
	}
	return open
}

// uncover applies the end of a grant. Without a lease, the attributes have expired, and the reply with the new version
// may already be on its way. t.mu must be held.
func (t *remoteInodes) uncover(ino meta.Ino, in *remoteInode, leased bool) {
	if in.covered {
		in.covered, in.unbacked = false, !t.mayBeOpen(ino) || leased && !t.expireAttr(ino)
	}
}
