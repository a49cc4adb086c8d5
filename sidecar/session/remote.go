package session

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/telemetry"
)

// The mount of a shared volume has no fileSystem. Its workers forward requests to the volume's owner
// (remote_*.go), and other kernels change the volume too:
//
//   - The kernel caches no names, because it cannot be made to drop one without the directory's lock. Each
//     component of a path thus sends LOOKUP, which the cache of remote.Client usually serves. The kernel keeps
//     attributes for remoteCacheTime, but LOOKUP and OPEN refresh them.
//   - The kernel drops cached pages when it sees another size or mtime. A read sees those at once (remoteattrs.go).
//     OPEN also drops them after any other change (remoteinodes.go), and a lock does so for maps (remotepages.go).
//   - Only one mount at a time can map a file for writing (remote_open.go).
//   - A stream of writes does not wait for its commits (writebehind.go).
//   - Almost every other request waits for the network. One worker of the pool therefore never waits, but
//     hands its request to a worker outside the pool. That also applies to a sole client.

// remoteMount is the state of a session with Config.Remote.
type remoteMount struct {
	client     *remote.Client
	mapped     *remote.Mount // tracks the writeback of mapped pages
	inodes     *remoteInodes
	overtaking overtakingReads
	pages      *remotePages
	dirLocks   *directoryLocks
	appends    splitAppends
	running    sync.Map // the set of handles of files that are executed
	// lostWrites has the error of each node ID for which the writeback of a mapped page has failed.
	lostWrites sync.Map
}

// These opcodes of linux/fuse.h matter only on a remote mount.
const (
	opLookup      = 1
	opOpen        = 14
	opRelease     = 18
	opGetxattr    = 22
	opFlush       = 25
	opOpendir     = 27
	opReleasedir  = 29
	opSetlkw      = 33
	opBatchForget = 42
)

// useRemote prepares a session, before it has workers, to serve a remote mount.
func (s *Session) useRemote() {
	s.remote = &remoteMount{client: s.cfg.Remote, mapped: remote.NewMount(s.cfg.Remote),
		inodes: newRemoteInodes(s.cfg.Init != nil, s.known)}
	s.remote.pages, s.remote.dirLocks = newRemotePages(s), newDirectoryLocks(s)
	if s.cfg.Init == nil && !s.cfg.DirectWrites { // see remote_open.go
		s.opts.ExtraCapabilities &^= fuse.CAP_DIRECT_IO_ALLOW_MMAP
	}
	s.behind = newWriteBehind(s.cfg.Remote)
	s.cfg.RestartError = remote.ErrClosed
	s.opts.EnableLocks, s.opts.ExplicitDataCacheControl = true, false
	s.opts.DisabledCapabilities = fuse.CAP_READDIRPLUS // the kernel would look up each file again anyway
}

// startRemote starts the background work of a remote mount, which ends with its client.
func (s *Session) startRemote() error {
	m := s.remote
	saved, err := s.requests.openHandles(!m.inodes.inherited)
	if err != nil {
		return err
	}
	m.inodes.adopt(saved)
	for ino := range m.inodes.opened {
		m.pages.mayStore(ino)
	}
	m.client.OnOrphans(s.unusedOrphans)
	// No lookup refreshes the permissions of the directory at which a path begins.
	m.client.OnRecall(func(dir meta.Ino) { m.inodes.expire(dir) })
	m.client.OnWithdrawal(func(w remote.Withdrawal) {
		if m.inodes.withdraw(w) {
			m.pages.wake()
		}
	})
	ctx := m.client.Context()
	go m.pages.watch(ctx)
	go m.dirLocks.watch(ctx)
	if m.inodes.inherited {
		go s.endInheritedAppends(ctx)
	}
	return nil
}

// forwards reports whether the mount is remote.
func (s *Session) forwards() bool { return s.remote != nil || s.cfg.Sole != nil }

// needsOwner reports whether a request of a remote mount may wait for the owner.
func (s *Session) needsOwner(in []byte) bool {
	switch ino := meta.Ino(binary.LittleEndian.Uint64(in[16:])); opcode(in) {
	case opForget, opBatchForget, opInterrupt, opOpendir, opReleasedir:
		return false
	case opLookup, opGetattr, opStatx, opOpen, opGetxattr:
		if s.remote == nil { // a sole client has no cache, and its opens are local
			return opcode(in) != opOpen
		} else if opcode(in) == opOpen && wantsMaps(binary.LittleEndian.Uint32(in[inHeaderSize:])) {
			return true
		}
		return !s.hasCached(ino, in)
	case opFsync, opFsyncdir, opSyncfs:
		return s.behind.hasPending()
	case opFlush, opRelease:
		return s.remote != nil && s.remote.client.MayHoldLocks(ino) || s.behind.isPending(ino)
	}
	return true
}

// hasCached reports whether a LOOKUP, GETATTR, OPEN or GETXATTR of a shared mount can be served at once.
func (s *Session) hasCached(ino meta.Ino, in []byte) bool {
	const getxattrIn = 8
	q, body := remote.Request{Op: remote.OpGetAttr, Ino: ino}, in[inHeaderSize:]
	if opcode(in) == opLookup {
		q.Op, q.Name = remote.OpLookup, unix.ByteSliceToString(body)
	} else if opcode(in) == opGetxattr && len(body) > getxattrIn {
		if q.Op, q.Name = remote.OpGetXattr, unix.ByteSliceToString(body[getxattrIn:]); s.remote.inodes.lacksXattr(ino, q.Name) {
			return true
		}
	}
	return !s.behind.hasPending() && s.remote.client.HasCached(&q)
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

// ask returns the reply to a request, from the cache or the owner. It reflects the writes that have returned.
func (r remoteWorker) ask(q *remote.Request) (remote.Reply, error) {
	w, client := r.w, r.w.s.remote.client
	written := w.s.behind.pendingFiles() // before the cache is read, because their recalls may still be due
	if reply, hit := client.Cached(q); hit && !slices.Contains(written, cmp.Or(reply.Ino, q.Ino)) {
		return reply, nil
	}
	if q.Op.ChangesVolume() && q.Op != remote.OpWrite && !w.resent { // Write asks before it may write behind
		if err := w.s.remote.dirLocks.admit(); err != nil {
			return remote.Reply{}, err
		}
	}
	q.Unique, q.UID, q.GID, q.Parent = w.caller.Unique, w.caller.UID, w.caller.GID, w.caller.IO.AsParent()
	w.s.behind.await()
	defer w.caller.IO.Delayed(telemetry.StageRemote)
	return client.Do(q)
}

// do forwards the current request. If the reply has attributes, they are recorded.
func (r remoteWorker) do(q *remote.Request) (remote.Reply, fuse.Status) {
	w := r.w
	reply, err := r.ask(q)
	if err != nil {
		return reply, w.status(err)
	}
	w.caller.Changed = reply.Saved
	if reply.Demoted { // see worker.demote
		w.s.known(cmp.Or(q.ToIno, q.Ino))
	}
	if reply.Ino != 0 && r.inodes.observe(reply.Attr(), q.Op == remote.OpLookup) && !q.Op.Changes() {
		go w.s.writeBack(wholeFile(reply.Ino)) // ends when the kernel has dropped the pages
	}
	if syscall.Errno(reply.Errno) == syscall.ESTALE && q.Op.InDirectory() { // it was removed
		return reply, fuse.ENOENT
	} else if reply.Saved && q.Op.InDirectory() {
		r.inodes.expire(q.Ino, q.ToIno)
	}
	return reply, fuse.Status(syscall.Errno(reply.Errno))
}

func wholeFile(ino meta.Ino) pages { return pages{node: uint64(ino), to: math.MaxInt64} }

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
