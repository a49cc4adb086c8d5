package session

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// worker serves one request at a time. It is the RawFileSystem of its own ProtocolServer; the fields are of the current request.
type worker struct {
	fuse.RawFileSystem // ENOSYS for everything that is not here
	s                  *Session
	fs                 *cachefs.FS
	server             *fuse.ProtocolServer
	caller             cachefs.Caller
	resent             bool // a process that died had the request before
	late               bool // the request was put off
	err                error
	wake               chan struct{} // ends a rest

	// kit is held by the worker, but while it waits for the log: then another may take the buffers (crew.go).
	bufMu    sync.Mutex
	in       buffer
	out      []byte
	size     int  // of the request in the buffer
	leftover bool // which an earlier process had read
	aside    bool // in and out are this request's alone, and the worker ends with it
	// Of the crew's looks, see mark: how often the worker has waited, as of now and as of the last look, and whether that was the same wait as at
	// the one before.
	waits, looked uint64
	long          bool
}

// smallReply is room for the answer to any request that changes something or was put off, and to INIT.
const smallReply = 1024

// newWorker makes a worker without buffers, and replays INIT into it; reply is what it would answer.
func (s *Session) newWorker() (w *worker, reply []byte, err error) {
	w = &worker{RawFileSystem: fuse.NewDefaultRawFileSystem(), s: s, fs: s.fs, wake: make(chan struct{}, 1)}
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

// loop serves requests until the connection ends. It is not waited for: it sits in a read that only the kernel can end.
func (w *worker) loop() {
	s := w.s
	for {
		err := w.next()
		if err == nil && !w.aside {
			s.onRequest(opcode(w.in.b[:w.size]))
		}
		if !w.serveOne(err) || w.aside || !s.awaitTurn(w) {
			return
		}
	}
}

// next fills w.in.
func (w *worker) next() (err error) {
	if w.resent, w.leftover = w.leftover, false; !w.resent {
		w.size, err = w.s.read(w.in.b)
	}
	return err
}

// serveOne serves the request, unless there was an error before; false if there is to be no other.
func (w *worker) serveOne(err error) bool {
	s := w.s
	if err == nil {
		s.inFlight.RLock()
		if s.stopping.Load() {
			// Not answered: the successor gets it again, or finds it in the file.
			s.inFlight.RUnlock()
			return false
		}
		err = w.serve()
		s.inFlight.RUnlock()
	}
	if err == nil {
		return true
	}
	if errors.Is(err, syscall.ENODEV) { // unmounted or aborted
		err = s.lost()
	}
	s.end(err)
	return false
}

// lost tells the holder that the connection has ended, unless we are stopping and it knows.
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
	if off, err := w.deferRequest(); off || err != nil {
		return err
	}
	le, in := binary.LittleEndian, w.in.b
	opcode, unique, node := le.Uint32(in[4:]), le.Uint64(in[8:]), le.Uint64(in[16:])
	w.resent = w.resent || unique&resendBit != 0
	w.err = nil
	w.caller = cachefs.Caller{Unique: unique &^ resendBit, UID: le.Uint32(in[24:]), GID: le.Uint32(in[28:])}
	w.caller.IO = w.s.cfg.Trace.Begin(opOf(opcode), w.caller.Unique, node)
	w.caller.IO.SetCaller(le.Uint32(in[32:]))
	n := 0
	status, done := w.prepare(opcode, node)
	if !done {
		n, status = w.server.HandleRequest([][]byte{w.in.b[:w.size]}, [][]byte{w.out})
	}
	if done || !status.Ok() {
		// Whoever waits must get an answer, or it waits for ever.
		n = outHeader
		le.PutUint32(w.out, outHeader)
		le.PutUint32(w.out[4:], uint32(-int32(status)))
		le.PutUint64(w.out[8:], unique)
	}
	if n == 0 { // FORGET
		w.s.requests.complete(&w.in)
		w.caller.IO.End(0)
		return nil
	}
	errno := -int32(le.Uint32(w.out[4:]))
	w.report(opcode, node, errno)
	err := w.s.write(w.out[:n])
	if err == nil {
		w.s.requests.complete(&w.in) // first: once its answer is forgotten, a change must not be done again
		if w.caller.Changed {
			w.fs.AnswerWritten(w.caller.Unique)
		}
	}
	w.caller.IO.End(errno)
	if err != nil && !errors.Is(err, syscall.ENODEV) {
		return fmt.Errorf("write FUSE reply for opcode %d: %w", opcode, err)
	}
	return err
}

// prepare waits for what the request needs before it can be carried out; done if nothing is left to do but to answer.
func (w *worker) prepare(opcode uint32, node uint64) (status fuse.Status, done bool) {
	switch {
	case opcode == opInterrupt:
		return fuse.ENOSYS, true
	case syncs(opcode):
		if opcode == opFsync {
			if err := w.fs.Whole(meta.Ino(node)); err != nil {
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

// report logs what the application only sees as EIO.
func (w *worker) report(opcode uint32, node uint64, errno int32) {
	if w.err != nil && errno == int32(syscall.EIO) {
		w.s.cfg.Logger.Error("request failed", "volume", w.s.cfg.Volume, "op", opOf(opcode).String(), "inode", node, "err", w.err)
	}
}

// status maps an error to what the kernel gets: an errno as it is, anything else EIO.
func (w *worker) status(err error) fuse.Status {
	if err == nil {
		return fuse.OK
	}
	var e syscall.Errno
	if errors.As(err, &e) {
		if e == syscall.EIO {
			w.err = err
		}
		return fuse.Status(e)
	}
	w.err = err
	return fuse.EIO
}

// first returns the answer that this request got before its sidecar died, if it changed something then.
func (w *worker) firstReply() ([]byte, bool) {
	if !w.resent {
		return nil, false
	}
	b, ok := w.fs.FirstAnswer(w.caller.Unique)
	w.caller.Changed = ok // the answer is due again, and its table entry to be dropped
	return b, ok
}
