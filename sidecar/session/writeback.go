package session

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// Data that an application stores through a shared memory mapping stays in the kernel's page cache
// until writeback, which can take up to 30 s. A request whose reply depends on such pages is
// deferred until the kernel has been made to write them back. The writeback arrives as WRITE
// requests that the workers must serve, so no pool worker may wait for it.

// ownPagesTimeout limits how long a request waits for pages that the request itself may have
// locked. For other pages, writeback takes about a millisecond.
const ownPagesTimeout = time.Second

// pages is a byte range of a file.
type pages struct {
	node     uint64
	from, to uint64
	// maybeOwn is set if the range overlaps the request's own pages, which the kernel may keep
	// locked until the reply. In that case the kernel has just created the pages, and no
	// application has stored to them.
	maybeOwn bool
}

// pagesToWriteBack returns the range that must be written back before a request is served. The
// range is empty if from equals to.
func (w *worker) pagesToWriteBack(in []byte) pages {
	le := binary.LittleEndian
	p := pages{node: le.Uint64(in[16:])}
	body := in[inHeaderSize:]
	arg := func(i int) uint64 { return le.Uint64(body[8*i:]) }
	switch op := opcode(in); {
	case op == opGetattr:
		p.from, p.to = w.fs.Mapped(meta.Ino(p.node))
	case op == opLseek && len(body) >= 24: // fuse_lseek_in: fh, offset, whence
		p.from, p.to = w.fs.Unseen(meta.Ino(p.node), arg(1), uint32(arg(2)))
	case op == opWrite && len(body) >= 40 && arg(2)>>32&writeCache == 0: // fuse_write_in: fh, offset, size, write_flags
		p.from, p.to = w.fs.Tail(meta.Ino(p.node), arg(1))
		p.maybeOwn = arg(1) < p.to
	case op == opFallocate && len(body) >= 32 && arg(3)&cachefs.FallocKeepSize == 0: // fuse_fallocate_in: fh, offset, length, mode
		p.from, p.to = w.fs.Tail(meta.Ino(p.node), arg(1)+arg(2))
	// fuse_copy_file_range_in: source fh and offset, then destination nodeid, fh and offset
	case (op == opCopyFileRange || op == opCopyFileRange64) && len(body) >= 56:
		p.node = arg(2)
		p.from, p.to = w.fs.Tail(meta.Ino(p.node), arg(4))
	}
	return p
}

// deferRequest hands the request to a separate worker if it must wait for writeback or targets
// .snapshots. It reports whether the request was deferred.
func (w *worker) deferRequest() (bool, error) {
	if w.late {
		return false, nil
	}
	if w.fs == nil || w.s.cfg.Snapshots != nil && targetsSnapshots(w.in.b[:w.size]) {
		return true, w.toSnapshots()
	}
	p := w.pagesToWriteBack(w.in.b[:w.size])
	if p.from == p.to {
		return false, nil
	}
	later, _, err := w.s.newWorker()
	if err == nil {
		later.in, err = w.s.requests.setAside(w.in.b[:w.size])
	}
	if err != nil {
		return false, err
	}
	w.s.requests.complete(&w.in) // the copy now represents the request
	later.out, later.size, later.resent = make([]byte, smallReply), w.size, w.resent
	later.aside, later.late = true, true
	go func() { // ends with the request, which only the kernel can unblock
		for next := p; next.from != next.to && next.from >= p.from; next = later.pagesToWriteBack(later.in.b) {
			if !w.s.writeBack(next) {
				return
			}
			p.from = next.to
		}
		later.serveOne(nil)
	}()
	return true, nil
}

// writeBack makes the kernel write back the given pages and drop them from its cache
// (fuse_notify_inval_inode_out). It returns false if the session is stopping, in which case the
// request is left to the next sidecar.
func (s *Session) writeBack(p pages) bool {
	out := make([]byte, 24) // ino, off, len
	binary.LittleEndian.PutUint64(out, p.node)
	binary.LittleEndian.PutUint64(out[8:], p.from)
	binary.LittleEndian.PutUint64(out[16:], p.to-p.from)
	limit := time.Duration(math.MaxInt64)
	if p.maybeOwn {
		// Starting the helper process can be slow on a busy node and must not consume the timeout.
		// First send a notification for no file, which only waits for the start.
		if !s.writeBack(pages{}) {
			return false
		}
		limit = ownPagesTimeout
	}
	err := s.notifier.send(notification(notifyInval, out), s.done, limit)
	if errors.Is(err, errClosed) {
		return false
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot make the kernel write back memory-mapped pages",
			"volume", s.cfg.Volume, "err", err)
	}
	return true
}
