package session

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// maxRequest is the content of the largest READ and WRITE.
const maxRequest = 1 << 20

// FUSE protocol numbers that go-fuse does not export (linux/fuse.h).
const (
	opGetattr   = 3
	opRead      = 15
	opWrite     = 16
	opFsync     = 20
	opInit      = 26
	opFsyncdir  = 30
	opInterrupt = 36
	opFallocate = 43
	opLseek     = 46

	opCopyFileRange   = 47
	opCopyFileRange64 = 53

	notifyInval  = 2 // FUSE_NOTIFY_INVAL_INODE
	notifyResend = 7
	resendBit    = 1 << 63
	interruptBit = 1
	inHeaderSize = 40
	outHeader    = 16
)

// capabilities that we ask for beyond go-fuse's own.
const capabilities = fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_HAS_RESEND | fuse.CAP_NO_OPENDIR_SUPPORT | fuse.CAP_DIRECT_IO_ALLOW_MMAP |
	fuse.CAP_POSIX_ACL | fuse.CAP_DONT_MASK | fuse.CAP_SETXATTR_EXT

// Connection is what the holder gives.
type Connection interface {
	// StoreInit must have returned before the reply is written to the kernel.
	StoreInit(init, reply []byte) error
	// KeepRequests gives a file to whoever serves the connection next. An error means that there will be none.
	KeepRequests(f *os.File) error
	// Ready says that this process serves.
	Ready() error
	// Lost says that the connection has ended although nobody stopped this process: it cannot be served again.
	Lost() error
}

// Config of a session.
type Config struct {
	FD          int // of /dev/fuse, blocking
	Connection  Connection
	Init, Reply []byte   // of an earlier process; nil if the kernel waits for its first answer
	Ask         []string // command line of a program that calls Ask with descriptor 3, its input and its output; nil: this process asks the kernel
	Requests    *os.File // that an earlier process gave to KeepRequests; may be nil
	NoResend    bool     // do not ask for HAS_RESEND: as on a kernel before 6.9
	Limits      string   // directory of the node's limits for FUSE; empty means /proc/sys/fs/fuse
	Volume      string
	Device      *cachefs.Device // of a block volume; else nil
	Snapshots   Snapshots       // may be nil
	Trace       *telemetry.VolumeRecorder
	Logger      *slog.Logger
}

// Session serves one FUSE connection.
type Session struct {
	cfg  Config
	fs   *cachefs.FS
	opts fuse.MountOptions
	init []byte
	// flags of the reply to INIT, for the connection's whole life: a successor adopts them. Set before the first request is served.
	flags uint64

	requests requests
	leftover []leftover // requests that an earlier process had read, for the first workers

	snapshotReads chan struct{} // has an element for each

	pool     pool
	notifier notifier
	stopping atomic.Bool
	inFlight sync.RWMutex // held for reading while a request is served
	done     chan struct{}
	doneOnce sync.Once
	err      error
}

// CanTakeOver tells whether a connection whose INIT was answered like that can be served by a successor. If neither the kernel can send
// again what the predecessor had read, nor its file of requests is there, that would never be answered: the mount must be made anew.
func CanTakeOver(reply []byte, requests *os.File) bool {
	if replyFlags(reply)&fuse.CAP_HAS_RESEND != 0 {
		return true
	}
	if requests == nil {
		return false
	}
	_, err := countSlots(requests)
	return err == nil
}

// ErrOtherFlags: the connection was negotiated by a program that asked for other things. It cannot be taken over, only made anew.
var ErrOtherFlags = errors.New("the FUSE connection was negotiated by an incompatible version of Remora: " +
	"restart the pod to remount")

// Start negotiates or takes over the connection and begins to serve it. Call Stop to end it.
func Start(cfg Config, fs *cachefs.FS) (*Session, error) {
	s := &Session{cfg: cfg, fs: fs, init: cfg.Init, done: make(chan struct{}), notifier: notifier{command: cfg.Ask, fd: cfg.FD}}
	s.snapshotReads = make(chan struct{}, snapshotReads)
	s.opts = fuse.MountOptions{
		MaxWrite: maxRequest, MaxReadAhead: maxRequest, MaxBackground: 64, ExplicitDataCacheControl: true,
		ExtraCapabilities: capabilities, EnableSymlinkCaching: true,
		Logger: log.New(logWriter{cfg.Logger}, "", 0),
	}
	if cfg.Device != nil { // without it, a loop device has one request in flight
		s.opts.ExtraCapabilities |= fuse.CAP_ASYNC_DIO
	}
	if cfg.NoResend {
		s.opts.ExtraCapabilities &^= fuse.CAP_HAS_RESEND
	}
	var first *worker
	var err error
	if cfg.Init == nil {
		first, err = s.negotiate()
	} else {
		first, err = s.takeOver()
	}
	if err != nil {
		return nil, err
	}
	s.pool.base, s.pool.timer = baseWorkers(), time.AfterFunc(time.Hour, s.checkStuck)
	return s, s.begin(first)
}

// begin has the first workers read requests, after those that an earlier process had read. Of these, only those hold a worker that held one there:
// any number may have waited for the log, or been put off.
func (s *Session) begin(first *worker) error {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	for n := 0; n < len(s.leftover) || len(s.pool.all) < 2; n++ {
		w := first
		if n > 0 {
			var err error
			if w, _, err = s.newWorker(); err != nil {
				return err
			}
		}
		if n >= len(s.leftover) {
			if err := s.join(w, nil); err != nil {
				return err
			}
			continue
		}
		if err := s.resume(w, s.leftover[n]); err != nil {
			return err
		}
	}
	return nil
}

// resume has w begin with a request that an earlier process had read. crew.mu is held.
func (s *Session) resume(w *worker, l leftover) (err error) {
	w.size, w.leftover = l.size, true
	if !syncs(l.opcode) && !changes(l.opcode) && l.opcode != opGetattr && l.opcode != opLseek {
		return s.join(w, &l)
	}
	if w.in, err = s.requests.load(l); err == nil {
		w.out, w.aside = make([]byte, smallReply), true
		go w.loop()
	}
	return err
}

// negotiate answers the kernel's INIT. It is stored first: nobody can tell later whether the kernel has got the answer.
func (s *Session) negotiate() (*worker, error) {
	buf, err := newBuffer(slotSize)
	if err != nil {
		return nil, err
	}
	defer freeBuffer(buf)
	n, err := s.read(buf)
	if err != nil {
		return nil, fmt.Errorf("read FUSE INIT: %w", err)
	}
	if binary.LittleEndian.Uint32(buf[4:]) != opInit {
		return nil, fmt.Errorf("first FUSE request has opcode %d, want INIT", binary.LittleEndian.Uint32(buf[4:]))
	}
	s.init = bytes.Clone(buf[:n])
	s.avoidRequestTimeout()
	w, reply, err := s.newWorker()
	if err != nil {
		return nil, err
	}
	setTimeout(reply)
	s.flags = replyFlags(reply)
	s.checkFlags()
	s.keepRequests()
	if err := s.cfg.Connection.StoreInit(s.init, reply); err != nil {
		return nil, fmt.Errorf("store FUSE INIT with the holder: %w", err)
	}
	s.fs.AskKernel(s.known)
	if err := s.write(withIDMap(s.init, reply)); err != nil {
		return nil, fmt.Errorf("reply to FUSE INIT: %w", err)
	}
	return w, s.cfg.Connection.Ready()
}

// takeOver goes on where an earlier process died. That may have been another version of the program, which asked for less: then so do
// we.
func (s *Session) takeOver() (*worker, error) {
	s.flags = replyFlags(s.cfg.Reply)
	s.opts.DisabledCapabilities = ^s.flags
	s.opts.ExtraCapabilities |= s.flags & fuse.CAP_REQUEST_TIMEOUT
	w, reply, err := s.newWorker()
	if err != nil {
		return nil, err
	}
	if !canServe(s.cfg.Reply, reply) {
		return nil, ErrOtherFlags
	}
	if s.flags&fuse.CAP_HAS_RESEND != 0 {
		err = s.notify(notifyResend, nil)
	} else {
		s.leftover, err = s.requests.adopt(s.cfg.Requests, s.awaited)
	}
	if err != nil {
		return nil, fmt.Errorf("recover pending FUSE requests: %w", err)
	}
	s.fs.TookOver(s.known)
	s.cfg.Logger.Info("took over the FUSE connection of the previous sidecar", "volume", s.cfg.Volume)
	return w, s.cfg.Connection.Ready()
}

// keepRequests has requests read into a file that the holder keeps, if the kernel could not send them again.
func (s *Session) keepRequests() {
	if s.flags&fuse.CAP_HAS_RESEND != 0 {
		return
	}
	f, err := newRequestsFile()
	if err == nil {
		err = s.cfg.Connection.KeepRequests(f)
	}
	if err != nil {
		s.cfg.Logger.Warn("a sidecar crash will remount the volume and break open files, because the kernel cannot "+
			"resend FUSE requests (before Linux 6.9) and the mount holder does not store them; "+
			"upgrade the holder (remora node, remora dev)", "volume", s.cfg.Volume, "err", err)
		return
	}
	s.requests.file = f
}

// awaited asks the kernel whether somebody waits for the answer to a request that was read: it is told that the request's INTERRUPT, which
// has bit 0 set in its unique, was served, and answers ENOENT where there is no such request.
func (s *Session) awaited(unique uint64) bool {
	out := make([]byte, outHeader)
	binary.LittleEndian.PutUint32(out, outHeader)
	binary.LittleEndian.PutUint64(out[8:], unique|interruptBit)
	_, err := syscall.Write(s.cfg.FD, out)
	return !errors.Is(err, syscall.ENOENT)
}

// known asks the kernel whether it knows an inode: it is told to look at the inode's attributes again (fuse_notify_inval_inode_out
// with a negative offset, which leaves the page cache alone), and answers ENOENT if there is none. Where it does not say, it may.
func (s *Session) known(ino meta.Ino) bool {
	out := make([]byte, 24) // ino, off, len
	binary.LittleEndian.PutUint64(out, uint64(ino))
	binary.LittleEndian.PutUint64(out[8:], 1<<64-1)
	return !errors.Is(s.notify(notifyInval, out), syscall.ENOENT)
}

// notify sends the kernel what it has not asked for.
func (s *Session) notify(code uint32, body []byte) error {
	_, err := syscall.Write(s.cfg.FD, notification(code, body))
	return err
}

func notification(code uint32, body []byte) []byte {
	msg := make([]byte, outHeader, outHeader+len(body))
	binary.LittleEndian.PutUint32(msg, uint32(outHeader+len(body)))
	binary.LittleEndian.PutUint32(msg[4:], code)
	return append(msg, body...)
}

// checkFlags says what the kernel lacks; nothing of it is needed for correctness.
func (s *Session) checkFlags() {
	for _, want := range []struct {
		flag uint64
		what string
	}{
		{fuse.CAP_HANDLE_KILLPRIV_V2, "HANDLE_KILLPRIV_V2: every write costs one more request"},
		{fuse.CAP_NO_OPEN_SUPPORT, "NO_OPEN_SUPPORT: every open costs a request"},
		{fuse.CAP_POSIX_ACL, "POSIX_ACL: setfacl is not supported"},
	} {
		if s.flags&want.flag == 0 {
			s.cfg.Logger.Warn("the kernel does not offer a FUSE capability", "volume", s.cfg.Volume, "capability", want.what)
		}
	}
}

// replyFlags reads the flags of an INIT reply: flags at 12 and flags2 at 32 of fuse_init_out.
func replyFlags(reply []byte) uint64 {
	if len(reply) < outHeader+36 {
		return 0
	}
	le := binary.LittleEndian
	return uint64(le.Uint32(reply[outHeader+12:])) | uint64(le.Uint32(reply[outHeader+32:]))<<32
}

// Stop lets requests in flight finish and takes no others: those are for a successor. The descriptor stays open.
func (s *Session) Stop() {
	s.notifier.close()
	s.stopping.Store(true)
	s.inFlight.Lock()
	defer s.inFlight.Unlock()
	s.end(nil)
}

// Done is closed when the connection has ended: unmounted, aborted or stopped.
func (s *Session) Done() <-chan struct{} { return s.done }

// Wait returns when the connection has ended, with what broke it, if anything.
func (s *Session) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-s.done:
		return s.err
	}
}

func (s *Session) end(err error) {
	s.doneOnce.Do(func() {
		s.err = err
		close(s.done)
		s.pool.timer.Stop()
	})
}

// read reads one request.
func (s *Session) read(buf []byte) (int, error) {
	for {
		n, err := syscall.Read(s.cfg.FD, buf)
		switch {
		case err == nil:
			return n, nil
		case errors.Is(err, syscall.EINTR), errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.ENOENT):
			// ENOENT: the request was interrupted before we read it.
		default:
			return 0, err
		}
	}
}

// write writes a reply. ENOENT means that nobody waits for it any more.
func (s *Session) write(b []byte) error {
	_, err := syscall.Write(s.cfg.FD, b)
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	return err
}

// logWriter passes go-fuse's messages on.
type logWriter struct{ l *slog.Logger }

func (w logWriter) Write(b []byte) (int, error) {
	w.l.Warn("warning from go-fuse", "msg", string(bytes.TrimSpace(b)))
	return len(b), nil
}
