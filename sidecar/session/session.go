package session

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/semaphore"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote"
	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/telemetry"
)

// maxRequest is the maximum payload size of a READ or WRITE.
const maxRequest = 1 << 20

// These FUSE protocol constants from linux/fuse.h are not exported by go-fuse.
const (
	opGetattr     = 3
	opRead        = 15
	opWrite       = 16
	opFsync       = 20
	opInit        = 26
	opFsyncdir    = 30
	opInterrupt   = 36
	opNotifyReply = 41
	opLseek       = 46
	opSyncfs      = 50
	opStatx       = 52

	opCopyFileRange   = 47
	opCopyFileRange64 = 53

	notifyInval      = 2 // FUSE_NOTIFY_INVAL_INODE
	notifyInvalEntry = 3
	notifyRetrieve   = 5
	notifyResend     = 7
	resendBit        = 1 << 63
	interruptBit     = 1
	inHeaderSize     = 40
	outHeader        = 16
)

// capabilities are the FUSE capabilities that are requested in addition to go-fuse's defaults.
const capabilities = fuse.CAP_HANDLE_KILLPRIV_V2 | fuse.CAP_HAS_RESEND | fuse.CAP_NO_OPENDIR_SUPPORT | fuse.CAP_DIRECT_IO_ALLOW_MMAP |
	fuse.CAP_POSIX_ACL | fuse.CAP_DONT_MASK | fuse.CAP_SETXATTR_EXT

// Connection is the session's interface to the holder of the mount.
type Connection interface {
	// StoreInit stores the INIT request and its reply. It must return before the reply is written
	// to the kernel.
	StoreInit(init, reply []byte) error
	// KeepRequests stores the request file for a successor. After an error, a successor gets no
	// such file.
	KeepRequests(f *os.File) error
	// Ready reports that this process is serving the connection.
	Ready() error
	// Lost reports that the kernel closed the connection although the session was not stopped. The
	// connection cannot be served again.
	Lost() error
}

// Config configures a session.
type Config struct {
	FD          int // blocking descriptor of /dev/fuse
	Connection  Connection
	Init, Reply []byte // INIT exchange of a previous process; nil for a new connection
	// Helper sends writeback notifications. If it is nil, this process sends them itself.
	Helper       *Helper
	Requests     *os.File // the file that a previous process passed to KeepRequests; may be nil
	NoResend     bool     // do not request HAS_RESEND, to simulate a kernel before 6.9
	Limits       string   // directory of the FUSE sysctls; empty means /proc/sys/fs/fuse
	Volume       string
	Device       *cachefs.Device // set only for a block volume
	Remote       *remote.Client  // set only for the mount of a shared file system; Stop closes it
	Sole         *remote.Mount   // set only for any other remote mount; Stop closes it
	RemoteDevice Device          // replaces Device if Sole is set
	Snapshots    Snapshots       // may be nil
	Limiter      Limiter         // may be nil
	Trace        *telemetry.VolumeRecorder
	Logger       *slog.Logger
	// DirectoryLocks returns the kernel's locks on the mount of Remote. It may be nil.
	DirectoryLocks func(context.Context) ([]holder.DirectoryLock, error)
	// Raw means that the mount has only a disk, and that Stub has negotiated the connection (raw.go).
	Raw bool
	// SyncWrites delays the reply to each change until a quorum of replicas has the change on disk.
	SyncWrites bool
	// Syncfs means that sync(2) and syncfs(2) reach the session (syncfs.go).
	Syncfs bool
	// SyncfsTimeout is how long those calls wait for a quorum. 0 means 30 s.
	SyncfsTimeout time.Duration
	// ConcurrentDirectIO makes a new connection of a file system volume negotiate FUSE_ASYNC_DIO.
	// A thread can then have several direct requests in flight, but a signal cannot interrupt them.
	ConcurrentDirectIO bool
	// DirectWrites keeps writes out of the page cache, where the kernel could erase them (uncached.go).
	DirectWrites bool
	// PipelineWrites lets the writes to Sole return before they are durable (pipelined.go).
	PipelineWrites bool
	// RestartError, if not nil, is an error after which this process restarts and can serve the
	// volume again. A request that fails with it gets no reply, so that the successor executes it.
	RestartError error
	// DiskFailed, if not nil, reports whether the local disk has failed or is corrupt, and other replicas
	// can take over. A request that then fails with EIO or EROFS gets no reply either.
	DiskFailed func() bool
	// BufferBytes is about the most memory for the buffers of requests and replies. 0 means 32 MiB, which is
	// also the maximum.
	BufferBytes int64
	// InterruptAfter is how long a request waits for a fetch before a signal can end it with EINTR.
	// 0 means 10 s.
	InterruptAfter time.Duration
}

// scaled lowers a limit in proportion to BufferBytes, but not below least.
func (c Config) scaled(limit, least int64) int64 {
	const ample = 2*maxWorkers*maxRequest + asideLimit + replyBudget
	if c.BufferBytes == 0 {
		return limit
	}
	return max(limit*min(c.BufferBytes, ample)/ample, least)
}

// Session serves one FUSE connection.
type Session struct {
	cfg      Config
	fs       *cachefs.FS
	remote   *remoteMount // nil unless Config.Remote is set
	behind   *writeBehind // nil for a local mount
	space    freeSpace    // used only with Config.PipelineWrites
	handoffs chan handoff // to the idle workers outside the pool
	opts     fuse.MountOptions
	init     []byte
	// flags are the flags of the INIT reply. They are set before the first request is served and
	// last for the life of the connection, so a successor adopts them.
	flags uint64

	requests requests
	leftover []leftover // pending requests of a previous process, for the first workers

	snapshotReads chan struct{} // semaphore that limits concurrent reads below .snapshots

	replies       *semaphore.Weighted // of replyBudget
	interrupts    interrupts
	bufferedReads bufferedReads
	uncached      uncachedWrites
	listings      listings
	growths       growths
	retrievals    retrievals
	overdueSyncs  atomic.Int32 // commits that syncfs has stopped waiting for
	lostWriteback sync.Map     // the set of inodes for which the writeback of a mapped page has failed
	tookOver      time.Time    // when this process began to serve a predecessor's connection

	// writingBack is held for reading while the writeback of mapped pages is executed.
	writingBack sync.RWMutex

	pool     pool
	notifier notifier
	stopping atomic.Bool
	inFlight sync.RWMutex // held for reading while a request is served, except during its fetches
	done     chan struct{}
	doneOnce sync.Once
	err      error
}

// CanTakeOver reports whether a successor can serve a connection that was negotiated with the given
// INIT reply. That requires either a kernel that resends requests or the predecessor's request
// file. Otherwise, pending requests would hang forever, and the volume must be remounted.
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

// ErrOtherFlags means that the connection was negotiated by a binary that requested different
// capabilities. It cannot be taken over, so the volume must be remounted.
var ErrOtherFlags = errors.New("the FUSE connection was negotiated by an incompatible version of Remora: " +
	"restart the pod to remount")

func newSession(cfg Config, fs *cachefs.FS) *Session {
	if cfg.missesSyncs() {
		cfg.SyncWrites, cfg.PipelineWrites = true, false
	}
	cfg.DirectWrites = cfg.DirectWrites && cfg.disk() == nil && !cfg.Raw // nothing appends to a disk
	s := &Session{cfg: cfg, fs: fs, init: cfg.Init, done: make(chan struct{}), notifier: notifier{helper: cfg.Helper, fd: cfg.FD}}
	s.requests.pageSize = os.Getpagesize()
	s.snapshotReads = make(chan struct{}, snapshotReads)
	s.replies, s.handoffs = semaphore.NewWeighted(cfg.scaled(replyBudget, slotSize)), make(chan handoff)
	s.pool.most, s.requests.largeAsides = int32(cfg.scaled(maxWorkers, 2)), cfg.scaled(asideLimit, slotSize)
	s.opts = fuse.MountOptions{
		MaxWrite: maxRequest, MaxReadAhead: maxRequest, MaxBackground: storedBackground, ExplicitDataCacheControl: true,
		ExtraCapabilities: capabilities, EnableSymlinkCaching: true,
		Logger: log.New(logWriter{cfg.Logger}, "", 0),
	}
	if cfg.disk() != nil || cfg.Raw || cfg.ConcurrentDirectIO {
		s.opts.ExtraCapabilities |= fuse.CAP_ASYNC_DIO
	}
	if cfg.NoResend {
		s.opts.ExtraCapabilities &^= fuse.CAP_HAS_RESEND
	}
	if cfg.Remote != nil {
		s.useRemote()
	} else if cfg.Sole != nil {
		s.useSole()
	}
	return s
}

// Start negotiates or takes over the connection and begins to serve it. Call Stop to end the
// session. If fs is nil, cfg.Sole, cfg.Remote or else cfg.Snapshots serves the whole mount.
func Start(cfg Config, fs *cachefs.FS) (_ *Session, err error) {
	if cfg.Raw && cfg.Snapshots != nil {
		if cfg.Snapshots, err = newRawSnapshot(cfg.Snapshots); err != nil {
			return nil, err
		}
	}
	s := newSession(cfg, fs)
	var first *worker
	if cfg.Init == nil {
		first, err = s.negotiate()
	} else {
		first, err = s.takeOver()
	}
	if err != nil {
		return nil, err
	}
	s.pool.base, s.pool.timer = min(baseWorkers(), s.pool.most), time.AfterFunc(time.Hour, s.checkStuck)
	s.pool.polls = cpus > 1 && fs != nil && cfg.disk() == nil && !cfg.SyncWrites
	if s.remote != nil {
		if err := s.startRemote(); err != nil {
			return nil, err
		}
	}
	return s, s.begin(first)
}

// begin starts the first workers, which serve any leftover requests before they read new ones.
// Leftover requests that may have been waiting for the log, a fetch or writeback run outside the
// pool, because there can be any number of them.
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

// resume starts w on a request that a previous process had read. pool.mu must be held.
func (s *Session) resume(w *worker, l leftover) (err error) {
	w.size, w.leftover = l.size, true
	mayWait := syncs(l.opcode) || changes(l.opcode) || slices.Contains([]uint32{opGetattr, opStatx, opLseek, opRead}, l.opcode)
	if !s.forwards() && !mayWait && len(s.pool.all) < int(s.pool.most) {
		return s.join(w, &l)
	}
	if w.in, err = s.requests.load(l); err == nil {
		w.leavePool()
		w.late = s.forwards()
		go w.loop()
	}
	return err
}

// awaited reports whether the kernel is still waiting for the reply to a request. It probes with a
// reply to the request's INTERRUPT (the unique ID with bit 0 set), which fails with ENOENT if the
// request does not exist.
func (s *Session) awaited(unique uint64) bool {
	out := make([]byte, outHeader)
	binary.LittleEndian.PutUint32(out, outHeader)
	binary.LittleEndian.PutUint64(out[8:], unique|interruptBit)
	_, err := syscall.Write(s.cfg.FD, out)
	return !errors.Is(err, syscall.ENOENT)
}

// known reports whether the kernel may have the inode cached. It invalidates the inode's attributes
// (fuse_notify_inval_inode_out with a negative offset, which leaves the page cache alone), which
// fails with ENOENT for an unknown inode. Any other result counts as known.
func (s *Session) known(ino meta.Ino) bool {
	out := make([]byte, 24) // ino, off, len
	binary.LittleEndian.PutUint64(out, uint64(ino))
	binary.LittleEndian.PutUint64(out[8:], 1<<64-1)
	return !errors.Is(s.notify(notifyInval, out), syscall.ENOENT)
}

// notify sends a FUSE notification to the kernel.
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

// checkFlags logs a warning for each desired capability that the kernel does not offer. None of
// them is required for correctness.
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

// replyFlags returns the flags of an INIT reply, combining flags (offset 12) and flags2 (offset 32)
// of fuse_init_out.
func replyFlags(reply []byte) uint64 {
	if len(reply) < outHeader+36 {
		return 0
	}
	le := binary.LittleEndian
	return uint64(le.Uint32(reply[outHeader+12:])) | uint64(le.Uint32(reply[outHeader+32:]))<<32
}

// Stop waits for the requests in flight. It leaves all later requests, and those that wait for a
// fetch, to a successor. The descriptor stays open.
func (s *Session) Stop() {
	s.notifier.close()
	if s.stopping.Store(true); s.remote != nil {
		s.remote.client.Close() // the requests that wait for the owner are left to the successor
	} else if s.cfg.Sole != nil {
		s.drainWrites()
		s.cfg.Sole.Close()
	}
	s.inFlight.Lock()
	defer s.inFlight.Unlock()
	if s.forwards() {
		s.behind.await() // the successor will use the request file
	}
	s.end(nil)
}

// Done is closed when the connection has ended: unmounted, aborted or stopped.
func (s *Session) Done() <-chan struct{} { return s.done }

// Wait blocks until the connection has ended, and returns the error that ended it, if any.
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
			// ENOENT means that the request was interrupted before it was read.
		default:
			return 0, err
		}
	}
}

// write writes a reply to the kernel. It ignores ENOENT, which means that the request is no longer
// pending.
func (s *Session) write(b []byte) error {
	_, err := syscall.Write(s.cfg.FD, b)
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	return err
}

// logWriter forwards go-fuse's log output to a slog.Logger.
type logWriter struct{ l *slog.Logger }

func (w logWriter) Write(b []byte) (int, error) {
	w.l.Warn("warning from go-fuse", "msg", string(bytes.TrimSpace(b)))
	return len(b), nil
}
