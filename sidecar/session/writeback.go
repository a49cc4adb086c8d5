package session

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Data that an application stores through a shared memory mapping stays in the kernel's page cache
// until writeback, which can take up to 30 s. A request whose reply depends on such pages is
// deferred until the kernel has been made to write them back, or has sent a copy (inspect.go). Both
// arrive as requests that the workers must serve, so no pool worker may wait for them.

// ownPagesTimeout limits how long a request waits for pages that the request itself may have
// locked. For other pages, writeback takes about a millisecond.
const ownPagesTimeout = time.Second

// noLimit is the timeout of a wait that must complete.
const noLimit = time.Duration(math.MaxInt64)

// pages is a byte range of a file.
type pages struct {
	node     uint64
	from, to uint64
	// maybeOwn is set if some of the pages may stay locked until the current request is complete.
	maybeOwn bool
}

// pagesToAwait returns the range whose cached pages the reply to a request depends on. The range is
// empty if from equals to.
func (w *worker) pagesToAwait(in []byte) pages {
	le := binary.LittleEndian
	p := pages{node: le.Uint64(in[16:])}
	switch op, body := opcode(in), in[inHeaderSize:]; {
	case w.s.cfg.Raw: // nothing maps its file
	case op == opGetattr || op == opStatx:
		p.from, p.to = w.fs.Mapped(meta.Ino(p.node))
	case op == opLseek && len(body) >= 24: // fuse_lseek_in: fh, offset, whence
		p.from, p.to = w.fs.Unseen(meta.Ino(p.node), le.Uint64(body[8:]), le.Uint32(body[16:]))
	}
	return p
}

// deferRequest hands the request to a separate worker if it must wait for cached pages or targets
// .snapshots. It reports whether the request was deferred.
func (w *worker) deferRequest() (bool, error) {
	if w.late {
		return false, nil
	} else if w.s.remote != nil {
		return w.deferRemote()
	}
	if w.fs == nil || w.s.cfg.Snapshots != nil && targetsSnapshots(w.in.b[:w.size]) {
		return true, w.toSnapshots()
	}
	p := w.pagesToAwait(w.in.b[:w.size])
	if p.from == p.to && w.s.forwards() {
		return w.deferRemote()
	} else if p.from == p.to {
		return w.deferLocal()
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
		if later.awaitPages(p) {
			later.serveOne(nil)
		}
	}()
	return true, nil
}

// awaitPages waits until cachefs knows about the modified pages that a deferred request depends on,
// starting with p. It returns false if the session is stopping.
func (w *worker) awaitPages(p pages) bool {
	if opcode(w.in.b) != opLseek {
		w.s.inspect(p)
		return true
	}
	// Writeback can fill a hole, in which case SEEK_HOLE depends on the next one.
	for done := p.from; p.from != p.to && p.from >= done; p = w.pagesToAwait(w.in.b) {
		if !w.s.writeBack(p) {
			return false
		}
		w.s.awaitCopiedPages(p.node)
		done = p.to
	}
	return true
}

// inPlaceWriteback is the minor version of the protocol in Linux 6.16. Older kernels write back a
// copy of a page, and consider the page clean at once.
const inPlaceWriteback = 44

// awaitCopiedPages waits for the writebacks that an older kernel has queued, which writeBack does
// not cover. The kernel queues its response to inspect behind them.
func (s *Session) awaitCopiedPages(node uint64) {
	if binary.LittleEndian.Uint32(s.init[inHeaderSize+4:]) < inPlaceWriteback {
		s.inspect(pages{node: node})
		s.writingBack.Lock()
		defer s.writingBack.Unlock()
	}
}

// writeBack makes the kernel write back the given pages and drop them from its cache
// (fuse_notify_inval_inode_out). It returns false if the session is stopping, in which case the
// request is left to the next sidecar.
//
// The current request must hold the file's inode lock, which excludes buffered writes. A page that
// is dropped during such a write can be read again with its old content.
func (s *Session) writeBack(p pages) bool {
	limit := noLimit
	if p.maybeOwn {
		limit = ownPagesTimeout
	}
	_, serving := s.notifyAndWait(invalidation(p), limit)
	return serving
}

func invalidation(p pages) []byte {
	out := make([]byte, 24) // ino, off, len
	binary.LittleEndian.PutUint64(out, p.node)
	binary.LittleEndian.PutUint64(out[8:], p.from)
	binary.LittleEndian.PutUint64(out[16:], p.to-p.from)
	return notification(notifyInval, out)
}

// notifyAndWait sends a notification that may block, and reports whether the kernel processed it
// within limit. serving is false if the session is stopping.
func (s *Session) notifyAndWait(msg []byte, limit time.Duration) (done, serving bool) {
	// Starting the helper process can be slow on a busy node and must not consume the timeout.
	// First send a notification for no file, which only waits for the start.
	if limit != noLimit && !s.writeBack(pages{}) {
		return false, false
	}
	done, err := s.notifier.send(msg, s.done, limit)
	if errors.Is(err, errClosed) {
		return false, false
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot send a notification about cached pages to the kernel",
			"volume", s.cfg.Volume, "err", err)
	}
	return done, true
}
