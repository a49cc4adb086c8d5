package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// flushBytes is the amount of buffered ciphertext that triggers a write. The writes up to flushBytes after a
// hold have only earlyFlushBytes, so that the peer decrypts the start of a commit while the rest is encrypted.
const (
	flushBytes      = 256 << 10
	earlyFlushBytes = 64 << 10
)

// socket is the connection underneath TLS. TLS writes records of 16 KiB; between hold and flush,
// socket combines them into one write. Reads fail if the peer is silent for longer than dead.
type socket struct {
	net.Conn
	dead time.Duration // read timeout; 0 means none
	last time.Time     // when the read deadline was last set; used only by the reader

	look   func(fd uintptr) // sets unread for hasUnread; used only by the reader
	unread int

	mu      sync.Mutex // guards the fields below
	holding bool
	held    int    // bytes since hold
	buf     []byte // data not yet written, while holding or after a partial tryFlush

	raw     syscall.RawConn // used by tryFlush with the fields below; nil disables tryFlush
	attempt func(fd uintptr) bool
	rest    []byte
	failed  error
}

func (s *socket) Read(b []byte) (int, error) {
	if s.dead > 0 {
		// Do not set the deadline on every read, because that adds a third to the cost of a read.
		if now := time.Now(); now.Sub(s.last) > s.dead/8 {
			s.last = now
			if err := s.SetReadDeadline(now.Add(s.dead)); err != nil {
				return 0, err
			}
		}
	}
	return s.Conn.Read(b)
}

func (s *socket) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.holding && len(s.buf) == 0 {
		return s.Conn.Write(b)
	}
	s.buf = append(s.buf, b...)
	limit := flushBytes
	if s.held += len(b); s.held < flushBytes {
		limit = earlyFlushBytes
	}
	if s.holding && len(s.buf) < limit {
		return len(b), nil
	}
	return len(b), s.flushLocked()
}

func (s *socket) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holding, s.held = true, 0
}

func (s *socket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holding = false
	return s.flushLocked()
}

func (s *socket) flushLocked() error {
	if len(s.buf) == 0 {
		return nil
	}
	_, err := s.Conn.Write(s.buf)
	s.buf = s.buf[:0]
	return err
}

// conn is a connection after its handshake.
type conn struct {
	*tls.Conn
	sock    *socket
	peer    Identity
	leaf    *x509.Certificate // the peer's certificate
	chain   []*x509.Certificate
	own     *tls.Certificate // the certificate that this process presented
	roots   *x509.CertPool   // the roots against which the peer was verified
	foreign string           // the protocols that the peer offered, if none is supported
	ends    time.Time        // when the first of the two certificates expires
	renew   time.Time        // when a link replaces this connection
	timeout time.Duration    // write timeout
	wrote   time.Time        // when the write deadline was last set
}

// handshake performs the TLS handshake on nc within Config.DialTimeout.
func (t *Transport) handshake(ctx context.Context, nc net.Conn, server bool, protocols ...string) (*conn, error) {
	sock := &socket{Conn: nc}
	own, roots, err := t.cfg.TLS()
	if err != nil {
		return nil, &refusal{"own_certificate", err}
	}
	sock.direct()
	c := &conn{sock: sock, own: own, roots: roots}
	c.setTimeout(t.cfg.DeadAfter)
	config := t.tlsConfig(c, server, protocols)
	if server {
		c.Conn = tls.Server(sock, config)
	} else {
		c.Conn = tls.Client(sock, config)
	}
	ctx, cancel := context.WithTimeout(ctx, t.cfg.DialTimeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		if c.foreign != "" {
			return nil, &refusal{"protocol", fmt.Errorf(
				"protocol mismatch: the peer offers %s, this process supports %s; run the same version at both ends: %w",
				c.foreign, strings.Join(protocols, ", "), err)}
		}
		return nil, err
	}
	now := t.cfg.Now()
	c.ends = c.leaf.NotAfter
	if own.Leaf != nil && own.Leaf.NotAfter.Before(c.ends) {
		c.ends = own.Leaf.NotAfter
	}
	c.renew = now.Add(max(c.ends.Sub(now)/2, t.cfg.Tick))
	return c, nil
}

// setTimeout sets the write timeout. It also sets TCP_USER_TIMEOUT, so that the kernel closes the
// connection if sent data stays unacknowledged for that long.
func (c *conn) setTimeout(d time.Duration) {
	c.timeout, c.wrote = d, time.Time{} // the next write replaces the old deadline
	tcp, ok := c.sock.Conn.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return // the socket is closed, which the next call reports
	}
	_ = raw.Control(func(fd uintptr) { // if this fails, pings still detect a dead peer
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(max(d, time.Second).Milliseconds()))
	})
}

// write sends all parts with as few socket writes as possible. It fails if it makes no progress
// within the timeout.
func (c *conn) write(parts ...[]byte) error {
	if len(parts) > 1 || len(parts[0]) > 16<<10 {
		c.sock.hold()
	}
	return errors.Join(c.encrypt(parts), c.sock.flush())
}

func (c *conn) encrypt(parts [][]byte) (err error) {
	for _, p := range parts {
		for len(p) > 0 && err == nil {
			n := min(len(p), chunkBytes)
			if now := time.Now(); now.Sub(c.wrote) > c.timeout/8 { // rate-limited, as in socket.Read
				c.wrote = now
				err = c.SetWriteDeadline(now.Add(c.timeout))
			}
			if err == nil {
				_, err = c.Write(p[:n])
			}
			p = p[n:]
		}
	}
	return err
}

// bye sends the reason for closing to the peer and closes the connection.
func (c *conn) bye(text string) {
	c.timeout, c.wrote = min(c.timeout, grace), time.Time{}
	_ = c.write(appendFrame(nil, Header{Kind: kindBye}, []byte(clip(text)))) // the peer may be gone
	c.linger()
}

// linger drains the socket before closing it. Closing a socket with unread data resets the
// connection, and the peer could lose what was last written.
func (c *conn) linger() {
	limit := time.AfterFunc(grace, func() { _ = c.sock.Close() })
	defer limit.Stop()
	_ = c.CloseWrite()
	var sink [4096]byte
	for range 256 {
		if _, err := c.sock.Conn.Read(sink[:]); err != nil {
			break
		}
	}
	_ = c.sock.Close()
}
