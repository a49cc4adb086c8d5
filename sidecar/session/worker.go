package session

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/sysmon"
)

// worker serves one request at a time. It is the RawFileSystem of its own ProtocolServer, so its
// fields can describe the current request.
type worker struct {
	fuse.RawFileSystem // returns ENOSYS for operations that worker does not implement
	s                  *Session
	fs                 fileSystem // nil for a shared or a read-only volume
	server             *fuse.ProtocolServer
	caller             cachefs.Caller
	misses             cachefs.Misses
	async              asyncWrite
	grows              uint64 // the node that the request extends, or 0 (growth.go)
	// beforeReply, if set, waits for the kernel before the reply is sent. It returns false if the
	// session is stopping.
	beforeReply func() bool
	afterReply  func() // if set, it replaces replyDelivered
	resent      bool   // a previous process had already read the request
	late        bool   // the request has already been deferred
	err         error
	wake        chan struct{} // unparks the worker

	// bufMu guards the fields below. The worker holds it except while waiting for the log or for
	// a fetch, when the pool may take the buffers (pool.go).
	bufMu    sync.Mutex
	in       buffer
	out      []byte
	size     int  // length of the request in the buffer
	leftover bool // the buffer holds a request from a previous process
	aside    bool // the worker is outside the pool and exits after this request
	borrowed borrowedReply
	// waits counts the worker's waits, and looked is its value at the pool's last check. long is
	// set if that check found the same wait as the check before; see mark.
	waits, looked uint64
	long          bool
}

// smallReply is a buffer size that fits the reply to INIT and to any change or deferred request.
const smallReply = 1024

// newWorker creates a worker without buffers and replays INIT into its ProtocolServer. It also
// returns the worker's INIT reply.
func (s *Session) newWorker() (w *worker, reply []byte, err error) {
	w = &worker{RawFileSystem: fuse.NewDefaultRawFileSystem(), s: s, wake: make(chan struct{}, 1)}
	w.fs = s.fileSystem(&w.caller)
	w.bufMu.Lock()
	w.server = fuse.NewProtocolServer(w.handler(), &s.opts)
	reply = make([]byte, smallReply)
	n, status := w.server.HandleRequest([][]byte{s.init}, [][]byte{reply})
	if !status.Ok() || n < outHeader {
		return nil, nil, fmt.Errorf("handle FUSE INIT: %w", syscall.Errno(status))
	}
	if e := int32(binary.LittleEndian.Uint32(reply[4:])); e != 0 {
		return nil, nil, fmt.Errorf("FUSE INIT was rejected: %w", syscall.Errno(-e))
	}
	return w, reply[:n:n], nil
}

// loop serves requests until the connection ends. Nothing waits for this goroutine, because it
// blocks in a read that only the kernel can end.
func (w *worker) loop() {
	s := w.s
	for yielder := (sysmon.Yielder{}); ; yielder.Yield() {
		err := w.next()
		if err == nil && !w.aside {
			s.onRequest(w.in.b[:w.size])
			w.trimReplyBuffer()
		}
		if !w.serveOne(err) || w.aside || !s.awaitTurn(w) {
			return
		}
	}
}

// next reads the next request into w.in, unless w.in already holds a leftover request.
func (w *worker) next() (err error) {
	if w.resent, w.leftover = w.leftover, false; !w.resent {
		w.s.pollForRequest()
		w.size, err = w.s.read(w.in.b)
	}
	return err
}

// serveOne serves the current request, or handles err if reading the request failed. It returns
// false if the worker must exit.
func (w *worker) serveOne(err error) bool {
	s := w.s
	if err == nil {
		s.inFlight.RLock()
		if s.stopping.Load() {
			// Do not reply. The successor gets the request from the kernel or from the request
			// file.
			s.inFlight.RUnlock()
			return false
		}
		err = w.serve()
		s.inFlight.RUnlock()
	}
	if err == nil || errors.Is(err, errLeftToSuccessor) {
		return err == nil
	}
	if errors.Is(err, syscall.ENODEV) { // unmounted or aborted
		err = s.lost()
	}
	s.end(err)
	return false
}

// lost notifies the holder that the connection has ended, unless the session is stopping.
func (s *Session) lost() error {
	if s.stopping.Load() {
		return nil
	}
	if err := s.cfg.Connection.Lost(); err != nil {
		s.cfg.Logger.Info("FUSE connection closed, and the mount holder could not be notified", "volume", s.cfg.Volume, "err", err)
	}
	return nil
}

// serve handles one request and writes its reply.
func (w *worker) serve() error {
	if w.size < inHeaderSize {
		return fmt.Errorf("FUSE request too short: %d bytes", w.size)
	}
	w.caller = cachefs.Caller{} // the previous request's span has ended
	if off, err := w.deferRequest(); off || err != nil {
		return err
	}
	le, in := binary.LittleEndian, w.in.b
	opcode, unique, node := le.Uint32(in[4:]), le.Uint64(in[8:]), le.Uint64(in[16:])
	w.resent = w.resent || unique&resendBit != 0
	w.err, w.async, w.grows, w.beforeReply, w.afterReply = nil, asyncWrite{}, 0, nil, nil
	w.caller = cachefs.Caller{Unique: unique &^ resendBit, UID: le.Uint32(in[24:]), GID: le.Uint32(in[28:])}
	w.misses, w.caller.Misses = cachefs.Misses{}, &w.misses
	w.caller.IO = w.s.cfg.Trace.Begin(opOf(opcode), w.caller.Unique, node)
	w.caller.IO.SetCaller(le.Uint32(in[32:]))
	defer w.returnReplyBuffer()
	n, err := w.execute(opcode, node, unique)
	if err == nil && w.beforeReply != nil {
		err = w.keepingReply(n, w.awaitKernel)
	}
	if err == nil && n > 0 && w.needsCommit(opcode) {
		n, err = w.awaitCommit(unique, n)
	}
	if err == nil && w.successorMaySucceed(n) {
		err = errLeftToSuccessor
	}
	if err != nil {
		w.caller.IO.End(int32(syscall.EINTR))
		return err
	}
	if n == 0 { // FORGET, INTERRUPT and NOTIFY_REPLY have no reply
		w.s.requests.complete(&w.in)
		w.caller.IO.End(0)
		return nil
	}
	errno := -int32(le.Uint32(w.out[4:]))
	w.report(opcode, node, errno)
	if errno != 0 && w.caller.Stored {
		w.s.lostWriteback.Store(meta.Ino(node), true)
	}
	if w.grows != 0 { // before the reply, after which the next request for the file can arrive
		w.s.growths.set(w.grows, time.Now())
	}
	err = w.s.write(w.out[:n])
	if err == nil {
		// Clear the slot first. Once cachefs has forgotten the saved reply, a successor would
		// execute the change again.
		w.s.requests.complete(&w.in)
		if w.afterReply != nil {
			w.afterReply()
		} else if w.caller.Changed {
			w.replyDelivered()
		}
	}
	w.caller.IO.End(errno)
	if err != nil && !errors.Is(err, syscall.ENODEV) {
		return fmt.Errorf("write FUSE reply for opcode %d: %w", opcode, err)
	}
	return err
}

// execute runs the request, repeatedly if it needs fetches, and returns the length of the reply in
// w.out. The only error is errLeftToSuccessor.
func (w *worker) execute(opcode uint32, node, unique uint64) (int, error) {
	if opcode == opInterrupt {
		w.s.interrupts.add(unique &^ (resendBit | interruptBit))
		return 0, nil
	}
	if opcode == opNotifyReply {
		w.receivePages(node, unique)
		return 0, nil
	}
	if opcode == opOpen && w.s.directWrites() && w.s.remote == nil {
		return w.replyOpen(node, unique), nil
	}
	if err := w.awaitLimits(opcode); err != nil {
		return 0, err
	}
	if status, done := w.prepare(opcode, node); done {
		return w.replyStatus(unique, status), nil
	}
	for firstMiss := (time.Time{}); ; {
		if w.aside && opcode == opRead {
			w.borrowReplyBuffer()
		}
		n, status := w.server.HandleRequest([][]byte{w.in.b[:w.size]}, [][]byte{w.out})
		if !status.Ok() { // always send a reply, or the application would hang forever
			return w.replyStatus(unique, status), nil
		} else if !w.misses.Pending() {
			return n, nil
		}
		if w.err = nil; firstMiss.IsZero() {
			firstMiss = time.Now()
		}
		if interrupted := w.fetch(firstMiss); w.s.stopping.Load() {
			return 0, errLeftToSuccessor
		} else if interrupted {
			return w.replyStatus(unique, fuse.EINTR), nil
		}
	}
}

// awaitKernel calls beforeReply, during which the worker may lend its buffers. The only error is
// errLeftToSuccessor.
func (w *worker) awaitKernel() error {
	w.waits++
	w.bufMu.Unlock()
	defer w.bufMu.Lock()
	if !w.beforeReply() {
		return errLeftToSuccessor
	}
	return nil
}

// keepingReply calls wait, during which the worker may lend its buffers, and preserves the reply in
// w.out[:n].
func (w *worker) keepingReply(n int, wait func() error) error {
	var reply [smallReply]byte
	copy(reply[:], w.out[:n])
	err := wait()
	copy(w.out, reply[:n])
	return err
}

// replyStatus puts a reply without a body into w.out and returns its length.
func (w *worker) replyStatus(unique uint64, status fuse.Status) int {
	le := binary.LittleEndian
	le.PutUint32(w.out, outHeader)
	le.PutUint32(w.out[4:], uint32(-int32(status)))
	le.PutUint64(w.out[8:], unique)
	return outHeader
}

// prepare blocks until the request may be executed. It returns done if the request is already
// finished and only the status must be sent.
func (w *worker) prepare(opcode uint32, node uint64) (status fuse.Status, done bool) {
	switch {
	case opcode == opSyncfs:
		w.waits++
		w.bufMu.Unlock()
		defer w.bufMu.Lock()
		return w.status(w.syncfs()), true
	case w.fs == nil: // a read-only or a shared volume has no log to wait for
	case node == snapshotsNode && fillsDirectory(opcode):
		return w.replaceSnapshots(), true
	case syncs(opcode):
		if opcode == opFsync {
			if err := w.fs.MappedWriteError(meta.Ino(node)); err != nil {
				return w.status(err), true
			}
		}
		w.waits++
		w.bufMu.Unlock()
		err := w.sync(context.Background())
		w.bufMu.Lock()
		return w.status(err), true
	case changes(opcode):
		if _, ok := w.firstReply(); ok {
			return fuse.OK, false
		}
		w.waits++
		w.bufMu.Unlock()
		w.fs.Throttle(w.caller.IO)
		err := w.fs.Admit()
		w.bufMu.Lock()
		return w.status(err), err != nil
	}
	return fuse.OK, false
}

// successorMaySucceed reports whether the current request, whose reply has n bytes, failed for a reason
// that also ends this process.
func (w *worker) successorMaySucceed(n int) bool {
	if w.err != nil && errors.Is(w.err, w.s.cfg.RestartError) {
		return true
	}
	if n == 0 || w.s.cfg.DiskFailed == nil {
		return false
	}
	status := fuse.Status(-int32(binary.LittleEndian.Uint32(w.out[4:])))
	return (status == fuse.EIO || status == fuse.EROFS) && w.s.cfg.DiskFailed()
}

// report logs the cause of an error that the application sees only as EIO.
func (w *worker) report(opcode uint32, node uint64, errno int32) {
	if w.err != nil && errno == int32(syscall.EIO) {
		w.s.cfg.Logger.Error("request failed", "volume", w.s.cfg.Volume, "op", opOf(opcode).String(), "inode", node, "err", w.err)
	}
}

// status converts an error to a FUSE status. An errno is passed through, and any other error
// becomes EIO.
func (w *worker) status(err error) fuse.Status {
	if err == nil {
		return fuse.OK
	}
	if e, ok := errors.AsType[syscall.Errno](err); ok {
		if e == syscall.EIO {
			w.err = err
		}
		return fuse.Status(e)
	}
	w.err = err
	return fuse.EIO
}

// firstReply returns the saved reply of a resent request that had already changed the volume before
// the previous sidecar died.
func (w *worker) firstReply() ([]byte, bool) {
	if !w.resent {
		return nil, false
	}
	b, ok := w.fs.FirstAnswer(w.caller.Unique)
	w.caller.Changed = ok // makes serve release the saved reply once it is written
	return b, ok
}
