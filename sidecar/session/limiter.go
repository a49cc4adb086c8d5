package session

import (
	"encoding/binary"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// Limiter delays the reads and changes of a volume. Its methods are called concurrently.
type Limiter interface {
	// Limited reports whether Wait may block. It is called for every request, and must be cheap.
	Limited() bool
	// Wait blocks until a request that transfers the given bytes may run, or until done is closed.
	// It records the wait in io.
	Wait(done <-chan struct{}, io *telemetry.IO, bytes int64, changes bool)
}

// awaitLimits delays the current request until it is within the volume's limits. Like a fetch, it
// holds no lock and lends its buffers meanwhile. The only error is errLeftToSuccessor.
func (w *worker) awaitLimits(opcode uint32) error {
	s := w.s
	if s.cfg.Limiter == nil || !s.cfg.Limiter.Limited() || opcode != opRead && !changes(opcode) {
		return nil
	}
	bytes := s.transferSize(w.in.b[:w.size])
	w.waits++
	w.bufMu.Unlock()
	s.inFlight.RUnlock()
	s.cfg.Limiter.Wait(s.done, w.caller.IO, bytes, opcode != opRead)
	s.inFlight.RLock()
	w.bufMu.Lock()
	if s.stopping.Load() {
		return errLeftToSuccessor
	}
	return nil
}

// transferSize returns the bytes that a read, a write or a copy transfers, or 0 for any other request.
func (s *Session) transferSize(in []byte) int64 {
	le, body := binary.LittleEndian, in[inHeaderSize:]
	switch op := opcode(in); {
	case (op == opRead || op == opWrite) && len(body) >= 20: // fuse_read_in or fuse_write_in
		return int64(le.Uint32(body[16:]))
	case (op == opCopyFileRange || op == opCopyFileRange64) && len(body) >= 48: // fuse_copy_file_range_in
		return s.fs.CopyCost(meta.Ino(le.Uint64(in[16:])), le.Uint64(body[8:]), le.Uint64(body[32:]), le.Uint64(body[40:]))
	}
	return 0
}
