package session

import (
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// After the changes in this file, the kernel could keep cached content that differs from the volume.
// Each drops the affected pages before its reply, while the caller still holds the inode lock.

// pageSize returns the kernel's page size in bytes.
func (s *Session) pageSize() uint64 { return uint64(s.requests.pageSize) }

// dropUnwritten drops the pages of a buffered write that failed after n bytes. The kernel has copied
// the data into them, and recent kernels keep it there. A partial last page is left out, because the
// write may have locked it.
func (w *worker) dropUnwritten(in *fuse.WriteIn, n int) {
	size, end := w.s.pageSize(), in.Offset+uint64(in.Size)
	failed := in.Offset + uint64(n)
	p := pages{node: in.NodeId, from: failed - failed%size, to: end - end%size, maybeOwn: true}
	onePartialPage := uint64(in.Size) < size && end%size == 0
	if p.from < p.to && !onePartialPage {
		w.beforeReply = func() bool { return w.s.writeBack(p) }
	}
}

// partialPages returns the pages in which a fallocate request zeroes only some bytes.
func (s *Session) partialPages(in *fuse.FallocateIn) (partial []pages) {
	if in.Mode&(cachefs.FallocPunchHole|cachefs.FallocZeroRange) == 0 {
		return nil
	}
	for _, edge := range []uint64{in.Offset, in.Offset + in.Length} {
		if rest := edge % s.pageSize(); rest != 0 {
			partial = append(partial, pages{node: in.NodeId, from: edge - rest, to: edge - rest + s.pageSize()})
		}
	}
	return partial
}

// zeroPartialPages serves a fallocate request that has partial pages (see cachefs.FS.KeepZero). It
// also executes a resent request, because a resent writeback may have restored the old content.
func (w *worker) zeroPartialPages(in *fuse.FallocateIn, partial []pages) fuse.Status {
	ino := meta.Ino(in.NodeId)
	release := w.fs.KeepZero(ino, in.Offset, in.Offset+in.Length)
	return w.dropKept(w.status(w.fs.Fallocate(&w.caller, ino, in.Mode, in.Offset, in.Length)), partial, release)
}

// dropKept drops pages before the reply, and then ends KeepZero or KeepWritten.
func (w *worker) dropKept(status fuse.Status, partial []pages, release func()) fuse.Status {
	if !status.Ok() {
		release()
		return status
	}
	w.beforeReply = func() bool {
		for _, p := range partial {
			if !w.s.writeBack(p) {
				return false // the range is kept until the successor repeats the request
			}
		}
		release()
		return true
	}
	return fuse.OK
}

// dropListing drops the cached listing of a directory that has moved to another parent, because the
// listing has the inode number of "..". It does nothing if the name is not a directory.
func (w *worker) dropListing(parent uint64, name string) {
	if dir, ok := w.fs.Subdirectory(meta.Ino(parent), name); ok {
		out := make([]byte, 24) // ino, off, len; a length of 0 means all pages
		binary.LittleEndian.PutUint64(out, uint64(dir))
		_ = w.s.notify(notifyInval, out) // ENOENT means that nothing is cached
	}
}
