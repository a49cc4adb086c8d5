package session

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// What a program stores to a shared map is in pages of the kernel, which names them only when it writes them back: by itself up to 30 s later.
// A request whose answer hangs on them is put off until the kernel was asked for them. It answers with WRITEs, which the workers serve, so that
// none of them may wait for it.

// mineFor is how long a request waits for pages that may be its own. It needs a millisecond where they are not.
const ownPagesTimeout = time.Second

// pages are a part of a file, in bytes.
type pages struct {
	node     uint64
	from, to uint64
	// mine: the kernel may keep the request's own pages from everybody until it is answered, and so these. Then it has just made them, and no
	// program has stored to them.
	maybeOwn bool
}

// hangsOn returns which pages a request must wait for: none if from and to are equal.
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
	case (op == opCopyFileRange || op == opCopyFileRange64) && len(body) >= 56: // fuse_copy_file_range_in: fh, off, and nodeid, fh, off of the other
		p.node = arg(2)
		p.from, p.to = w.fs.Tail(meta.Ino(p.node), arg(4))
	}
	return p
}

// putOff has the request served later, by a worker of its own, if it must wait for pages.
func (w *worker) deferRequest() (bool, error) {
	if w.late {
		return false, nil
	}
	if w.s.cfg.Snapshots != nil && targetsSnapshots(w.in.b[:w.size]) {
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
	w.s.requests.complete(&w.in) // the copy counts from now on
	later.out, later.size, later.resent = make([]byte, smallReply), w.size, w.resent
	later.aside, later.late = true, true
	go func() { // ends with the request, which only the kernel can end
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

// writeBack returns when the kernel has written back what programs stored to pages, and has dropped them from its cache
// (fuse_notify_inval_inode_out). It is false where the request is for a successor.
func (s *Session) writeBack(p pages) bool {
	out := make([]byte, 24) // ino, off, len
	binary.LittleEndian.PutUint64(out, p.node)
	binary.LittleEndian.PutUint64(out[8:], p.from)
	binary.LittleEndian.PutUint64(out[16:], p.to-p.from)
	limit := time.Duration(math.MaxInt64)
	if p.maybeOwn {
		// The asker's start, which takes long on a busy node, must not use the limit up: first it answers a
		// question about no file.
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
