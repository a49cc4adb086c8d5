package session

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

// A notification that drops a file's pages makes the kernel discard the replies to GETATTR that are on their way. A
// read that waits for one then continues with the old size. remotePages drops the files of other processes, so:
//
//  1. A drop waits until the kernel has probably applied the last reply with a new version.
//  2. The drop of a file that another mount has changed also raises its size. After a lock, lseek then finds the
//     file's end whatever happens to its GETATTR. No notification lowers the size, but a short READ does.
//  3. If a drop overlaps the GETATTR of a read, that request waits for it, and does the same before its reply. The
//     kernel may have begun the request before the end of any drop since the previous one.
//  4. A notification also keeps a short READ from lowering the size, and the read then returns zeros up to the end
//     of the page. If the kernel's size may be too large, step 1 therefore does not end at the READ.

// applyTime limits step 1. The file's next READ or WRITE ends it earlier.
const applyTime = 20 * time.Millisecond

// dropState is the part of a remoteInode for these steps.
type dropState struct {
	dropped   chan struct{} // closed when the latest drop ends; nil if none is in progress
	drops     uint32        // number of drops so far
	seen      uint32        // and at the previous GETATTR of a read
	raised    uint64        // the size of the latest step 2
	reach     uint64        // the largest size that the kernel may have
	appliedBy time.Time
	loweredBy time.Time // like appliedBy, for step 4
}

// dropPages makes the kernel write back and drop a file's pages. It returns false if the session is stopping.
func (s *Session) dropPages(ino meta.Ino, changed bool) (serving bool) {
	t := s.remote.inodes
	in, end := t.beginDrop(ino)
	defer end()
	t.mu.Lock()
	for now := time.Now(); now.Before(in.appliedBy) || now.Before(in.loweredBy); now = time.Now() {
		t.mu.Unlock()
		time.Sleep(applyTime / 100)
		t.mu.Lock()
	}
	t.mu.Unlock()
	return (!changed || s.raiseSize(ino)) && s.writeBack(wholeFile(ino))
}

// beginDrop waits until the file's earlier drops have ended.
func (t *remoteInodes) beginDrop(ino meta.Ino) (_ *remoteInode, end func()) {
	t.mu.Lock()
	in := t.entry(ino)
	earlier, dropped := in.dropped, make(chan struct{})
	in.dropped, in.drops = dropped, in.drops+1
	t.mu.Unlock()
	if earlier != nil {
		<-earlier
	}
	return in, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if close(dropped); in.dropped == dropped {
			in.dropped = nil
		}
	}
}

// applied ends step 1 at a READ, or at a WRITE that ends at the offset written.
func (t *remoteInodes) applied(ino meta.Ino, written uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.byIno[ino]; in != nil {
		in.appliedBy, in.reach = time.Time{}, max(in.reach, written)
	}
}

// revalidate serves the GETATTR that precedes a read.
func (r remoteWorker) revalidate(ino meta.Ino, out *fuse.Attr, getAttr func() fuse.Status) fuse.Status {
	t, s := r.inodes, r.w.s
	t.mu.Lock()
	in := t.entry(ino)
	before := *in
	t.mu.Unlock()
	status := getAttr()
	t.mu.Lock()
	defer t.mu.Unlock()
	if status.Ok() && in.revalidated(&before, out.Size) {
		r.w.beforeReply = func() bool { return s.dropForRead(ino) }
	}
	return status
}

// revalidated records the size in the reply to the GETATTR of a read, and reports whether step 3 applies. before is
// the state at the arrival of that request.
func (in *remoteInode) revalidated(before *remoteInode, size uint64) (overlaps bool) {
	isNew := before.given != in.changes
	overlaps = before.dropped != nil || before.drops != in.drops || isNew && in.seen != in.drops && size > in.raised
	switch in.seen = in.drops; {
	case overlaps:
		in.given = 0 // the kernel discards this reply
	case size < in.reach:
		in.loweredBy, in.reach = time.Now().Add(applyTime), size
	case isNew:
		in.appliedBy = time.Now().Add(applyTime)
	}
	return overlaps
}

// dropForRead implements step 3. It returns false if the session is stopping.
func (s *Session) dropForRead(ino meta.Ino) (serving bool) {
	t := s.remote.inodes
	in, end := t.beginDrop(ino)
	defer end()
	serving = s.raiseSize(ino) && s.writeBack(wholeFile(ino))
	t.mu.Lock()
	defer t.mu.Unlock()
	if in.seen = in.drops; in.raised < in.reach {
		in.loweredBy = time.Now().Add(applyTime)
	}
	return serving
}

// raiseSize makes the kernel's size of a file at least that of the volume, by storing its last byte. The caller must
// then drop the pages. It returns false if the session is stopping.
func (s *Session) raiseSize(ino meta.Ino) (serving bool) {
	m := s.remote
	// The byte must not undo a store. No other mount can change a file while that is written back.
	if s.behind.await(); m.client.MayHoldLocks(ino) && !s.writeBack(wholeFile(ino)) {
		return false
	} else if m.pages.isStored(ino) {
		return true
	}
	reply, err := m.client.Do(&remote.Request{Op: remote.OpGetAttr, Ino: ino})
	size := reply.Inode.Size
	if err == nil && size > 0 {
		reply, err = m.client.Do(&remote.Request{Op: remote.OpRead, Ino: ino, Offset: size - 1, Length: 1})
	}
	m.inodes.raising(ino, size)
	if serving = err == nil; len(reply.Data) == 1 {
		_, serving = s.notifyAndWait(storeByte(uint64(ino), size-1, reply.Data[0]), noLimit)
	}
	return serving
}

// raising records the size of step 2.
func (t *remoteInodes) raising(ino meta.Ino, size uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	in := t.entry(ino)
	in.raised, in.reach = size, max(in.reach, size)
}
