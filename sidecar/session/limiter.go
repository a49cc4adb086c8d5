package session

import (
	"encoding/binary"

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
	bytes := transferSize(w.in.b[:w.size])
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

// transferSize returns the size in the fuse_read_in or fuse_write_in of a request, or 0 for any other
// request.
func transferSize(in []byte) int64 {
	const sizeOffset = inHeaderSize + 16
	if op := opcode(in); op != opRead && op != opWrite || len(in) < sizeOffset+4 {
		return 0
	}
	return int64(binary.LittleEndian.Uint32(in[sizeOffset:]))
}
