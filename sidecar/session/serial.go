package session

import (
	"encoding/binary"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/telemetry"
)

// A program such as tar sends each request as soon as it has the previous reply. Waking a worker for
// each of them takes longer than serving it. While one thread does that, the pool therefore keeps a
// single worker, which polls the connection instead of sleeping. A request of another thread, a sync,
// queued I/O or a pause ends this mode.
const (
	// serialAfter is the number of requests in a row from which a thread counts as a serial caller.
	serialAfter = 16
	// pollFor limits the CPU time that a worker spends waiting for one request.
	pollFor = int64(60 * time.Microsecond)
	// missCost is the number of requests that make up for a poll that has found none.
	missCost = 4
	// maxCredit bounds how long polling continues once it has begun to fail.
	maxCredit = 4 * serialAfter
)

// serialCaller detects a thread whose requests follow each other closely. Workers update it without
// a lock, because a lost update only delays the detection.
type serialCaller struct {
	thread atomic.Uint32
	credit atomic.Int32
}

func (c *serialCaller) active() bool { return c.credit.Load() >= serialAfter }

// observe takes a request into account. queued reports whether other requests are in progress, and is
// called only for those that a thread can issue without waiting.
func (c *serialCaller) observe(in []byte, queued func() bool) {
	const writeFlags = inHeaderSize + 20 // in fuse_write_in
	if len(in) < inHeaderSize {
		return
	}
	le, op := binary.LittleEndian, opcode(in)
	async := op == opRead || op == opWrite && len(in) >= writeFlags+4 && le.Uint32(in[writeFlags:])&fuse.WRITE_LOCKOWNER != 0
	switch thread := le.Uint32(in[32:]); {
	case op == opRelease || op == opForget || op == opBatchForget: // no thread waits for these
	case c.thread.Swap(thread) != thread || syncs(op) || len(in) >= largeRequest || async && queued():
		c.credit.Store(0)
	default:
		c.credit.Store(min(c.credit.Load()+1, maxCredit))
	}
}

// hasQueue reports whether a worker that has just read a request has not read the only one.
func (s *Session) hasQueue() bool {
	c := &s.pool
	return c.active.Load() > c.waiting.Load() || s.requests.asides.Load() > 0 || c.serial.active() && s.requestPending()
}

// pollForRequest returns when a request is pending, or at the latest after pollFor. It returns at once
// unless a serial caller is active and no other worker is reading.
func (s *Session) pollForRequest() {
	c := &s.pool.serial
	if !c.active() || s.pool.waiting.Load() > 1 {
		return
	}
	for until := telemetry.Now() + pollFor; !s.requestPending(); {
		if telemetry.Now() > until {
			c.credit.Add(-missCost)
			return
		}
		_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // any thread that needs this CPU goes first
	}
}

// requestPending reports whether a read of the connection would return at once.
func (s *Session) requestPending() bool {
	fd, timeout := unix.PollFd{Fd: int32(s.cfg.FD), Events: unix.POLLIN}, unix.Timespec{}
	n, _, _ := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fd)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	return n != 0
}
