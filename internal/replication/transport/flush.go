package transport

import (
	"errors"
	"fmt"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Waking the link's goroutine dominates the cost of a small frame on a busy machine. The goroutine
// that queued the frames may therefore write them itself, if the link is connected, no other
// goroutine is writing, and the socket buffer has space. Whatever the socket does not accept
// immediately is left to the link's goroutine, which may block.

// directBytes is the most that Flush writes from the caller's goroutine.
const directBytes = 128 << 10

// Allower is an optional interface for a Handler that can report, without blocking, that Authorize
// would allow a frame. Flush writes directly only if all queued frames are allowed.
type Allower interface {
	Allows(peer Identity, group, from, to uint64) bool
}

// flush writes the queued frames directly if possible, and otherwise wakes the link's goroutine.
func (l *link) flush() {
	for {
		if n, _ := l.q.waiting(nil); n == 0 || !l.mu.TryLock() {
			return // the current writer rechecks the queue after unlocking
		}
		c := l.c
		if c == nil || c.sock.hasPending() || !l.ready(c) {
			l.mu.Unlock()
			l.q.nudge()
			return
		}
		err := l.send(c, c.writeDirect)
		hasPending := c.sock.hasPending()
		l.mu.Unlock()
		if err != nil {
			_ = c.sock.Close() // stops the connection's reader, which makes the link reconnect
			return
		}
		if hasPending {
			l.q.nudge()
			return
		}
	}
}

// ready reports whether the queued frames are small enough to write directly and are all known to
// be authorized.
func (l *link) ready(c *outgoing) bool {
	allower, ok := l.t.cfg.Handler.(Allower)
	if !ok {
		return false
	}
	bytes, all := l.q.waiting(func(h Header) bool { return allower.Allows(c.peer, h.Group, h.To, h.From) })
	return all && bytes <= directBytes
}

// use sets the connection to which flush may write.
func (l *link) use(c *outgoing) {
	l.mu.Lock()
	l.c = c
	l.mu.Unlock()
	if c != nil {
		l.q.wakeIfPending()
	}
}

// sendAll sends any buffered data and all queued frames. It may block and runs on the link's
// goroutine.
func (l *link) sendAll(c *outgoing) error {
	defer l.q.wakeIfPending()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := c.sock.flush(); err != nil {
		return err
	}
	return l.send(c, c.write)
}

// writeDirect is a non-blocking write. Data that the socket does not accept stays buffered, which
// hasPending reports.
func (c *conn) writeDirect(parts ...[]byte) error {
	c.sock.hold()
	return errors.Join(c.encrypt(parts), c.sock.tryFlush())
}

// direct sets up the raw socket access that tryFlush and hasUnread need.
func (s *socket) direct() {
	tcp, ok := s.Conn.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return // the socket is closed, which the next call reports
	}
	s.raw = raw
	s.look = func(fd uintptr) { s.unread, _ = unix.IoctlGetInt(int(fd), unix.TIOCINQ) }
	s.attempt = func(fd uintptr) bool {
		for len(s.rest) > 0 {
			n, err := unix.Write(int(fd), s.rest)
			if errors.Is(err, syscall.EINTR) {
				continue
			}
			if errors.Is(err, syscall.EAGAIN) {
				return true
			}
			if err != nil {
				s.failed = fmt.Errorf("write: %w", err)
				return true
			}
			s.rest = s.rest[n:]
		}
		return true
	}
}

// hasUnread reports whether the kernel holds received data that has not been read yet.
func (s *socket) hasUnread() bool {
	if s.raw == nil {
		return false
	}
	s.unread = 0
	_ = s.raw.Control(s.look) // fails on a closed socket, which the next read reports
	return s.unread > 0
}

// tryFlush writes as much buffered data as the socket accepts without blocking.
func (s *socket) tryFlush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holding = false
	if s.raw == nil || len(s.buf) == 0 {
		return nil
	}
	s.rest = s.buf
	err := s.raw.Write(s.attempt)
	s.buf = s.buf[:copy(s.buf, s.rest)]
	s.rest = nil
	return errors.Join(err, s.failed)
}

// hasPending reports whether the buffer holds unwritten data.
func (s *socket) hasPending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.buf) > 0
}
