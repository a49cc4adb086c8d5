package session

import (
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
)

func lockRequest(op remote.Op, in *fuse.LkIn) *remote.Request {
	q := onInode(op, &in.InHeader)
	q.Lock = cachefs.Lock{Start: in.Lk.Start, End: in.Lk.End, Owner: in.Owner, Handle: in.Fh, PID: in.Lk.Pid,
		Type: cachefs.LockType(in.Lk.Typ), Flock: in.LkFlags&fuse.LK_FLOCK != 0}
	return q
}

func (r remoteWorker) GetLk(_ <-chan struct{}, in *fuse.LkIn, out *fuse.LkOut) fuse.Status {
	reply, status := r.do(lockRequest(remote.OpTestLock, in))
	out.Lk = fuse.FileLock{Start: reply.Lock.Start, End: reply.Lock.End, Typ: uint32(reply.Lock.Type), Pid: reply.Lock.PID}
	return status
}

func (r remoteWorker) SetLk(_ <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return r.lock(lockRequest(remote.OpSetLock, in))
}

// SetLkw waits at the owner. A signal ends the wait, unless the lock has been granted.
func (r remoteWorker) SetLkw(_ <-chan struct{}, in *fuse.LkIn) fuse.Status {
	q, interrupt := lockRequest(remote.OpWaitLock, in), make(chan struct{})
	q.Interrupt = interrupt
	defer r.w.s.interrupts.watch(r.w.caller.Unique, sync.OnceFunc(func() { close(interrupt) }))()
	return r.lock(q)
}

// lock forwards a change of locks. If it grants one, the reply waits until the kernel has dropped the attributes and
// pages of all files that other mounts have changed. Before it gives up a write lock, the kernel writes back what
// was stored through memory maps.
func (r remoteWorker) lock(q *remote.Request) fuse.Status {
	s, pages := r.w.s, r.w.s.remote.pages
	r.inodes.awaitReleases(q.Ino)
	if q.Lock.Type != cachefs.WriteLock && r.inodes.mayBeWriteLocked(q.Ino) && !(s.writeBack(wholeFile(q.Ino)) && pages.publish(q.Ino)) {
		return r.w.status(remote.ErrClosed)
	}
	q.Flags, q.Offset = remote.ListChanges, pages.position.Load()
	reply, status := r.do(q)
	if status.Ok() && (q.Lock.Type == cachefs.WriteLock || !reply.ApplicationLocked()) {
		r.inodes.setWriteLocked(q.Ino, reply.ApplicationLocked())
	}
	if status.Ok() && reply.Ino != 0 {
		r.w.beforeReply = func() bool { return pages.acquire(q, &reply) }
	}
	return status
}

// Flush waits for write-behind, and releases the fcntl locks of a process that closes any descriptor of the
// file. The kernel has written back the file's own pages.
func (r remoteWorker) Flush(_ <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	q := onInode(remote.OpFlush, &in.InHeader)
	failure := r.flushWrites(q.Ino, in.Fh)
	if q.Lock.Owner, q.Lock.Handle = in.LockOwner, in.Fh; r.w.s.remote.client.MayHoldLocks(q.Ino) {
		if r.inodes.mayBeWriteLocked(q.Ino) && !r.w.s.remote.pages.publish(q.Ino) {
			return r.w.status(remote.ErrClosed)
		} else if status := r.status(q); !status.Ok() {
			return status
		}
	}
	return r.w.status(failure)
}

// Release ends the uses, and the flock and open file description locks, of a file that was closed for the last time.
func (r remoteWorker) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	m, ino := r.w.s.remote, meta.Ino(in.NodeId)
	m.running.Delete(in.Fh)
	if q := onInode(remote.OpRelease, &in.InHeader); m.client.MayHoldLocks(ino) {
		defer r.inodes.beginRelease(ino)()
		q.Lock.Handle = in.Fh
		if reply, status := r.do(q); status.Ok() && !reply.Locked { // after a failure, it is left to the next sidecar
			m.lostWrites.CompareAndDelete(in.NodeId, syscall.EBUSY) // no handle can have the file mapped
		}
	}
	_ = r.w.status(r.flushWrites(ino, in.Fh))
	r.w.s.behind.release(in.Fh, &r.w.s.requests)
	r.inodes.close(ino, in.Fh)
	m.pages.unmappable(ino)
}
