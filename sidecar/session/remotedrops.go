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
//  3. If a drop overlaps the GETATTR of a read, that request does the same before its reply.

// applyTime limits step 1. The file's next READ or WRITE ends it earlier.
const applyTime = 20 * time.Millisecond

// dropState is the part of a remoteInode for these steps.
type dropState struct {
	dropping  int    // number of drops in progress
	drops     uint32 // number of drops so far
	appliedBy time.Time
}

// dropPages makes the kernel write back and drop a file's pages. It returns false if the session is stopping.
func (s *Session) dropPages(ino meta.Ino, changed bool) (serving bool) {
	t := s.remote.inodes
	t.mu.Lock()
	in := t.entry(ino)
	in.dropping, in.drops = in.dropping+1, in.drops+1
	for time.Now().Before(in.appliedBy) {
		t.mu.Unlock()
		time.Sleep(applyTime / 100)
		t.mu.Lock()
	}
	t.mu.Unlock()
	serving = (!changed || s.raiseSize(ino)) && s.writeBack(wholeFile(ino))
	t.mu.Lock()
	defer t.mu.Unlock()
	in.dropping--
	return serving
}

// applied ends step 1.
func (t *remoteInodes) applied(ino meta.Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in := t.byIno[ino]; in != nil {
		in.appliedBy = time.Time{}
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
	switch {
	case !status.Ok():
	case before.dropping == 0 && before.drops == in.drops:
		if before.given != in.changes {
			in.appliedBy = time.Now().Add(applyTime)
		}
	case out.Size >= before.size:
		in.given = 0 // the kernel discards this reply
		r.w.beforeReply = func() bool { return s.raiseSize(ino) && s.writeBack(wholeFile(ino)) }
	}
	return status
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
	if serving = err == nil; len(reply.Data) == 1 {
		_, serving = s.notifyAndWait(storeByte(uint64(ino), size-1, reply.Data[0]), noLimit)
	}
	return serving
}
