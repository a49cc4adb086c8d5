package session

import (
	"cmp"
	"encoding/binary"
	"math"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/remote"
	"github.com/remora-storage/remora/telemetry"
)

// The mount of a shared volume has no fileSystem. Its workers forward requests to the volume's owner
// (remote_*.go), and other kernels change the volume too:
//
//   - The kernel does not cache the names of files or missing names, so each open sends LOOKUP and gets
//     current attributes. It keeps the names of directories, and attributes, for remoteCacheTime.
//   - The kernel drops cached pages when it sees another size or mtime. OPEN and a lock also drop them
//     after any other change (remoteinodes.go).
//   - A stream of writes does not wait for its commits (writebehind.go).
//   - Almost every request waits for the network. One worker of the pool therefore never waits, but
//     hands its request to a worker outside the pool. That also applies to a sole client.

// remoteMount is the state of a session with Config.Remote.
type remoteMount struct {
	client     *remote.Client
	mapped     *remote.Mount // tracks the writeback of mapped pages
	inodes     *remoteInodes
	ahead      lookahead
	removed    removedDirs
	overtaking overtakingReads
	// lostWrites is the set of node IDs for which the writeback of a mapped page has failed.
	lostWrites sync.Map
}

// These opcodes of linux/fuse.h matter only on a remote mount.
const (
	opOpen        = 14
	opRelease     = 18
	opFlush       = 25
	opOpendir     = 27
	opReleasedir  = 29
	opSetlkw      = 33
	opBatchForget = 42
)

// useRemote prepares a session, before it has workers, to serve a remote mount.
func (s *Session) useRemote() {
	s.remote = &remoteMount{client: s.cfg.Remote, mapped: remote.NewMount(s.cfg.Remote),
		inodes: newRemoteInodes(s.cfg.Init != nil)}
	s.behind = newWriteBehind(s.cfg.Remote)
	s.cfg.RestartError = remote.ErrClosed
	s.opts.EnableLocks, s.opts.ExplicitDataCacheControl = true, false
	s.opts.DisabledCapabilities = fuse.CAP_READDIRPLUS // the kernel would look up each file again anyway
}

// forwards reports whether the mount is remote.
func (s *Session) forwards() bool { return s.remote != nil || s.cfg.Sole != nil }

// needsOwner reports whether a request of a remote mount may wait for the owner.
func (s *Session) needsOwner(in []byte) bool {
	switch ino := meta.Ino(binary.LittleEndian.Uint64(in[16:])); opcode(in) {
	case opForget, opBatchForget, opInterrupt, opOpen, opOpendir, opReleasedir:
		return false
	case opFsync, opFsyncdir:
		return s.behind.hasPending()
	case opFlush, opRelease:
		return s.remote != nil && s.remote.client.MayHoldLocks(ino) || s.behind.isPending(ino)
	}
	return true
}

// deferRemote hands a request to a worker outside the pool if it would block the pool's last reader. A
// wait for a lock always leaves the pool, because the request that ends it must be read.
func (w *worker) deferRemote() (deferred bool, err error) {
	s, in := w.s, w.in.b[:w.size]
	if opcode(in) != opSetlkw && (s.pool.waiting.Load() > 0 || !s.needsOwner(in) || s.requests.full(w.size)) {
		return false, nil
	}
	return true, w.handOff()
}

// remoteWorker is the RawFileSystem of a worker on a remote mount.
type remoteWorker struct {
	fuse.RawFileSystem // returns ENOSYS
	w                  *worker
	inodes             *remoteInodes
}

// do forwards the current request. If the reply has attributes, they are recorded.
func (r remoteWorker) do(q *remote.Request) (remote.Reply, fuse.Status) {
	w := r.w
	q.Unique, q.UID, q.GID, q.Parent = w.caller.Unique, w.caller.UID, w.caller.GID, w.caller.IO.AsParent()
	if q.Op.Changes() {
		defer w.s.remote.ahead.drop()
	}
	w.s.behind.await()
	reply, err := w.s.remote.client.Do(q)
	if w.caller.IO.Delayed(telemetry.StageRemote); err != nil {
		return reply, w.status(err)
	}
	w.caller.Changed = reply.Saved
	if reply.Demoted { // see worker.demote
		w.s.known(cmp.Or(q.ToIno, q.Ino))
	}
	if reply.Ino != 0 && r.inodes.observe(reply.Attr()) && !q.Op.Changes() {
		go w.s.writeBack(wholeFile(reply.Ino)) // ends when the kernel has dropped the pages
	}
	if syscall.Errno(reply.Errno) == syscall.ESTALE && q.Op.InDirectory() && w.s.remote.removed.isRetry(q.Ino, w.pid()) {
		return reply, fuse.ENOENT
	}
	return reply, fuse.Status(syscall.Errno(reply.Errno))
}

func wholeFile(ino meta.Ino) pages { return pages{node: uint64(ino), to: math.MaxInt64} }

// pid returns the thread that made the current request.
func (w *worker) pid() uint32 { return binary.LittleEndian.Uint32(w.in.b[32:]) }

// status forwards a request whose reply has no content.
func (r remoteWorker) status(q *remote.Request) fuse.Status {
	_, status := r.do(q)
	return status
}

// replyDelivered lets the owner of the volume drop the saved response to the current request.
func (w *worker) replyDelivered() {
	if w.s.remote != nil {
		w.s.remote.client.Delivered(w.caller.Unique)
	} else {
		w.fs.AnswerWritten(w.caller.Unique)
	}
}
