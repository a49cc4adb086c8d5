package transport

import (
	"bufio"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// pongEvery is the number of received bytes after which an unsolicited pong is sent. It keeps the
// connection alive while the sender's ping is queued behind a lot of data.
const pongEvery = 256 << 10

// accept accepts connections until the listener is closed.
func (t *Transport) accept(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = t.listener.Close() })()
	retry := backoff.Exponential{First: 5 * time.Millisecond, Max: time.Second}
	for {
		nc, err := t.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // usually temporary, such as too many open files
			t.lines.warn("accept", "cannot accept connections, retrying", "err", err)
			if !retry.Wait(ctx) {
				return
			}
			continue
		}
		retry.Reset()
		t.admit(nc)
	}
}

// admit starts a goroutine to serve a connection, unless Config.MaxConns is reached.
func (t *Transport) admit(nc net.Conn) {
	if t.count.connections[inbound].Add(1) > int64(t.cfg.MaxConns) {
		t.count.connections[inbound].Add(-1)
		_ = nc.Close()
		t.refuse(nc, &refusal{"too_many", fmt.Errorf("connection limit of %d reached", t.cfg.MaxConns)})
		return
	}
	started := t.start(func(ctx context.Context) {
		defer t.count.connections[inbound].Add(-1)
		t.serve(ctx, nc)
	})
	if !started {
		t.count.connections[inbound].Add(-1)
		_ = nc.Close()
	}
}

// refuse counts and logs a connection that was rejected before or during the handshake.
func (t *Transport) refuse(nc net.Conn, err error) {
	reason := handshakeReason(err)
	t.count.refused.add(reason)
	t.lines.warn("refused:"+reason, "rejected inbound connection", "reason", reason,
		"from", nc.RemoteAddr().String(), "err", err)
}

// serve performs the handshake on an accepted connection and then serves the negotiated protocol.
func (t *Transport) serve(ctx context.Context, nc net.Conn) {
	protocols := []string{protoFrames, protoBulk, protoCaller, protoFramesBack, protoBulkBack}
	if t.cfg.ServeStream != nil {
		protocols = append(protocols, protoRemote)
	}
	c, err := t.handshake(ctx, nc, true, protocols...)
	if err != nil {
		if ctx.Err() == nil {
			t.refuse(nc, err)
		}
		_ = nc.Close()
		return
	}
	t.markSeen(c.peer)
	if protocol := c.ConnectionState().NegotiatedProtocol; protocol == protoRemote {
		t.serveStream(ctx, c)
	} else if protocol != protoFramesBack && protocol != protoBulkBack {
		t.serveConn(ctx, c)
	} else if !t.calledBack(c, protocol) {
		_ = nc.Close()
	}
}

// serveConn sends the hello frame and then serves the connection until it ends.
func (t *Transport) serveConn(ctx context.Context, c *conn) {
	defer c.sock.Close()
	defer context.AfterFunc(ctx, func() { _ = c.sock.Close() })()
	err := c.write(appendFrame(nil, Header{Kind: kindHello}))
	if err != nil {
		return // the peer has already disconnected
	}
	switch c.ConnectionState().NegotiatedProtocol {
	case protoBulk, protoBulkBack:
		err = t.serveBulk(ctx, c)
	case protoCaller:
		err = t.serveCaller(c)
	default:
		err = t.receive(c)
	}
	t.ended(ctx, c, err)
}

// ended counts and logs the reason why a served connection ended, and sends protocol and
// authorization errors to the peer.
func (t *Transport) ended(ctx context.Context, c *conn, err error) {
	var refused *refusal
	var bad *garbage
	switch {
	case err == nil || errors.Is(err, io.EOF) || ctx.Err() != nil:
		c.linger()
		return
	case errors.As(err, &refused):
		t.count.refused.add(refused.reason)
		t.lines.warn("refused:"+refused.reason, "peer rejected, closing connection", "reason", refused.reason,
			"pod", c.peer.String(), "from", c.RemoteAddr().String(), "err", err)
	case errors.As(err, &bad):
		t.count.garbage.add(bad.reason)
		t.lines.warn("garbage:"+bad.reason, "peer sent an invalid frame, closing connection", "reason", bad.reason,
			"pod", c.peer.String(), "from", c.RemoteAddr().String(), "err", err)
	default: // timeout or reset; the peer detects this itself
		t.cfg.Logger.Debug("inbound peer connection closed", "pod", c.peer.String(), "err", err)
		return
	}
	c.bye(err.Error())
}

// drainEvery is the number of received bytes after which Drained is called even if more data is
// waiting.
const drainEvery = 256 << 10

// Drainer is an optional interface for a Handler that processes frames in batches. Drained is
// called once all frames that have arrived on a connection were passed to Receive, from the same
// goroutine. If part of a frame has arrived, Drained is called after that frame is complete.
type Drainer interface {
	Drained()
}

// receive reads frames until the connection ends. It returns io.EOF after a clean shutdown.
func (t *Transport) receive(c *conn) error {
	c.sock.dead = t.cfg.DeadAfter
	buffer := bufio.NewReaderSize(c, 32<<10)
	r := &frameReader{r: buffer, maxBody: t.cfg.MaxFrame}
	drainer, _ := t.cfg.Handler.(Drainer)
	undrained := 0
	defer func() {
		if undrained > 0 && drainer != nil {
			drainer.Drained()
		}
	}()
	pong := appendFrame(nil, Header{Kind: kindPong})
	sincePong, refused := 0, 0
	for {
		h, err := r.next()
		if err != nil {
			return err
		}
		if h.Kind >= firstOwnKind {
			if h.Kind != kindPing || r.left != 0 {
				return errKind
			}
			if err := t.recheckPeer(c); err != nil {
				return err
			}
			t.markSeen(c.peer)
			sincePong = pongEvery
		} else if err := t.cfg.Handler.Authorize(c.peer, h.Group, h.From, h.To); err != nil {
			if refused++; refused > maxRefused {
				return &refusal{"not_a_member", err}
			}
			if err := t.skip(c, r, err); err != nil {
				return err
			}
		} else {
			refused = 0
			if err := t.take(c, r, h); err != nil {
				return err
			}
			undrained += headerBytes + r.left
			if drainer != nil && (undrained > drainEvery || buffer.Buffered() == 0 && !c.sock.hasUnread()) {
				undrained = 0
				drainer.Drained()
			}
		}
		if sincePong += headerBytes + r.left; sincePong >= pongEvery {
			sincePong = 0
			if err := c.write(pong); err != nil {
				return err
			}
		}
	}
}

// maxRefused is the number of consecutive unauthorized frames that a connection tolerates. A single
// one must not close it: the connection carries all replica groups between two processes, and a
// membership change in one group must not disrupt the others.
const maxRefused = 100

// skip discards the body of an unauthorized frame without inspecting it.
func (t *Transport) skip(c *conn, r *frameReader, why error) error {
	t.count.refused.add("not_a_member")
	t.lines.warn("refused:not_a_member", "discarding frame from a peer that is not a current member; "+
		"this is expected briefly when a pod moves or the membership changes", "reason", "not_a_member",
		"pod", c.peer.String(), "from", c.RemoteAddr().String(), "err", why)
	_, err := io.CopyN(io.Discard, r.r, int64(r.left))
	return truncated(err)
}

// take reads the body of one frame and passes the frame to the handler.
func (t *Transport) take(c *conn, r *frameReader, h Header) error {
	body, buffer := sharedbuf.Get(r.left)
	defer buffer.Release()
	body, err := r.body(body)
	if err != nil {
		return err
	}
	t.count.frames[inbound].Add(1)
	t.count.bytes[inbound].Add(uint64(headerBytes + len(body)))
	t.cfg.Handler.Receive(c.peer, Frame{h.Kind, h.Group, h.From, h.To, body, buffer})
	return nil
}

// recheckPeer verifies that a peer that was valid at the handshake is still valid. A certificate
// may have expired since, or the peer's root CA may no longer be trusted.
func (t *Transport) recheckPeer(c *conn) error {
	if t.cfg.Now().After(c.ends) {
		return &refusal{"expired", fmt.Errorf("a certificate of this connection expired at %v", c.ends.UTC().Format(time.RFC3339))}
	}
	_, roots, err := t.cfg.TLS()
	// If our own certificate cannot be loaded, the expiry check above soon ends the connection.
	if err != nil || roots == c.roots {
		return nil
	}
	c.roots = roots
	_, err = t.verifyChain(c, roots, x509.ExtKeyUsageClientAuth)
	return err
}
