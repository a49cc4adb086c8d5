package session

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// Some kernels zero a mapped page beyond the file's size when they write it back, which erases an
// append that is passing through that page. With Config.DirectWrites, files that are opened for
// writing therefore get FOPEN_DIRECT_IO, and a WRITE carries the application's own buffer. The
// kernel drops the cached pages before such an uncached write, but they can be loaded again during
// it. The session keeps them coherent:
//
//  1. From the start of the write to its reply, each writeback of its bytes gets the write's data.
//  2. After the write is executed, those of its pages that may be cached are dropped.
//  3. If the file ended inside a page, the kernel's size is raised before the reply. The pages that
//     were loaded meanwhile are dropped again, because a writeback may have zeroed them.
//
// The kernel also leaves O_DSYNC (direct.go) and the removal of file capabilities to the session.

// notifyStore is FUSE_NOTIFY_STORE.
const notifyStore = 4

// directWrites reports whether writable files bypass the page cache.
func (s *Session) directWrites() bool {
	return s.cfg.DirectWrites && s.flags&fuse.CAP_DIRECT_IO_ALLOW_MMAP != 0
}

// openFlags returns the FOPEN flags of a file that is opened with the given flags of open(2).
func (s *Session) openFlags(flags uint32) uint32 {
	if s.directWrites() && flags&syscall.O_ACCMODE != syscall.O_RDONLY {
		return fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_DIRECT_IO
	}
	return fuse.FOPEN_KEEP_CACHE
}

// replyOpen puts the reply to an OPEN into w.out and returns its length. It also serves the files
// below .snapshots, because a single ENOSYS would end all OPEN requests.
func (w *worker) replyOpen(node, unique uint64) int {
	const size = outHeader + 16 // fuse_open_out: fh, open_flags, backing_id
	le := binary.LittleEndian
	if node > snapshotsNode && le.Uint32(w.in.b[inHeaderSize:])&syscall.O_ACCMODE != syscall.O_RDONLY {
		return w.replyStatus(unique, fuse.EROFS)
	}
	clear(w.out[w.replyStatus(unique, fuse.OK):size])
	le.PutUint32(w.out, size)
	le.PutUint32(w.out[outHeader+8:], w.s.openFlags(le.Uint32(w.in.b[inHeaderSize:])))
	return size
}

// uncachedWrites holds the writes that step 1 applies to.
type uncachedWrites struct {
	mu     sync.Mutex
	writes []*uncachedWrite

	// lackCapabilities has files without the attribute security.capability, by a hash of the node ID.
	lackCapabilities [256]atomic.Uint64
}

type uncachedWrite struct {
	pages
	data []byte // guarded by uncachedWrites.mu
}

func (u *uncachedWrites) begin(write *uncachedWrite) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.writes = append(u.writes, write)
}

// detach makes a write independent of the request's buffer, which a waiting worker may lend.
func (u *uncachedWrites) detach(write *uncachedWrite) {
	data := bytes.Clone(write.data)
	u.mu.Lock()
	defer u.mu.Unlock()
	write.data = data
}

func (u *uncachedWrites) end(write *uncachedWrite) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.writes = slices.DeleteFunc(u.writes, func(w *uncachedWrite) bool { return w == write })
}

// applyTo implements step 1 for the data of a writeback.
func (u *uncachedWrites) applyTo(node, off uint64, data []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, w := range u.writes {
		if from, to := max(w.from, off), min(w.to, off+uint64(len(data))); w.node == node && from < to {
			copy(data[from-off:to-off], w.data[from-w.from:])
		}
	}
}

func (u *uncachedWrites) capabilitySlot(node uint64) *atomic.Uint64 {
	return &u.lackCapabilities[node%uint64(len(u.lackCapabilities))]
}

// writeUncached serves a write that bypasses the page cache only because of its FOPEN flags.
func (w *worker) writeUncached(in *fuse.WriteIn, data []byte) (int, error) {
	s, u := w.s, &w.s.uncached
	write := &uncachedWrite{pages{node: in.NodeId, from: in.Offset, to: in.Offset + uint64(len(data))}, data}
	raise := w.extendsLastPage(write.pages)
	s.writingBack.Lock() // a writeback that has missed the write must not be executed after it
	u.begin(write)
	s.writingBack.Unlock()
	// A resent write is executed again, because a resent writeback may have undone it.
	n, err := w.executeWrite(in, data)
	written := pages{node: write.node, from: write.from, to: write.from + uint64(n)}
	if _, cached := s.bufferedReads.overlap(written); n == 0 || !cached && !raise {
		u.end(write)
		return n, err
	}
	u.detach(write)
	w.beforeReply = func() bool {
		defer u.end(write)
		read, serving := s.dropWritten(written, readRange{})
		if serving && raise {
			if _, serving = s.notifyAndWait(storeByte(written.node, written.to-1, write.data[n-1]), noLimit); serving {
				_, serving = s.dropWritten(written, read)
			}
		}
		return serving
	}
	return n, err
}

// extendsLastPage reports whether a write may extend a file within the page that has its end.
func (w *worker) extendsLastPage(p pages) bool {
	if w.resent || w.s.forwards() { // the size has changed already, or costs a round trip
		return true
	}
	a, err := w.fs.Attr(meta.Ino(p.node))
	rest := -a.Size % w.s.pageSize()
	return err == nil && rest != 0 && p.to > a.Size && p.from < a.Size+rest
}

// dropWritten drops the pages of a write, unless the file's reads do not overlap them, or are the
// same as in an earlier call. It returns those reads, and false if the session is stopping.
func (s *Session) dropWritten(p pages, earlier readRange) (read readRange, serving bool) {
	read, overlaps := s.bufferedReads.overlap(p)
	if !overlaps || read == earlier {
		return read, true
	}
	p.maybeOwn = true // see dropStalePages
	if read.to != math.MaxInt64 {
		return read, s.writeBack(p)
	}
	// Any page may be cached. Dropping them all once spares later writes the notification.
	p.from, p.to = 0, read.to
	if serving = s.writeBack(p); serving {
		s.bufferedReads.dropped(p.node, read)
	}
	return read, serving
}

// storeByte returns a notification that sets a byte in the page cache, and extends the kernel's size
// of the file to include it (fuse_notify_store_out).
func storeByte(node, off uint64, b byte) []byte {
	out := binary.LittleEndian.AppendUint64(nil, node)
	out = binary.LittleEndian.AppendUint64(out, off)
	out = binary.LittleEndian.AppendUint64(out, 1) // size, padding
	return notification(notifyStore, append(out, b))
}

// removeCapabilities does for an uncached write what the kernel does before any other.
func (w *worker) removeCapabilities(node uint64) error {
	slot := w.s.uncached.capabilitySlot(node)
	if slot.Load() == node {
		return nil
	}
	_, err := w.fs.GetXattr(meta.Ino(node), xattrCapability)
	if err == nil { // a change without a request ID saves no reply
		err = w.fs.RemoveXattr(&cachefs.Caller{}, meta.Ino(node), xattrCapability)
	}
	if err != nil && !errors.Is(err, syscall.ENODATA) {
		return err
	}
	slot.Store(node)
	return nil
}
