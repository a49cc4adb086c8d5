package transport

import (
	"context"
	"time"
)

// protoRemote is the ALPN protocol of a Stream.
const protoRemote = "remora-remote/1"

// streamRecheck is how often a Stream checks that its peer's certificate is still valid.
const streamRecheck = time.Minute

// Stream is an authenticated connection whose content the transport does not interpret. Package
// remote uses it for the requests of a remote mount. Read and Write may run concurrently, but each in
// only one goroutine at a time.
type Stream struct{ c *conn }

// Peer returns the identity in the certificate of the other end.
func (s Stream) Peer() Identity { return s.c.peer }

// Read implements io.Reader. It has no timeout.
func (s Stream) Read(b []byte) (int, error) { return s.c.Read(b) }

// Write sends all parts. It fails if the peer accepts no data for Config.DeadAfter.
func (s Stream) Write(parts ...[]byte) error { return s.c.write(parts...) }

// Close closes the connection at once, and makes pending calls of Read and Write fail.
func (s Stream) Close() error { return s.c.sock.Close() }

// DialStream connects to the Config.ServeStream of the process at addr.
func (t *Transport) DialStream(ctx context.Context, addr string) (Stream, error) {
	c, err := t.dial(ctx, addr, protoRemote)
	return Stream{c}, err
}

// serveStream passes an accepted connection to Config.ServeStream. It closes the connection when a
// certificate expires or the peer's root is no longer trusted.
func (t *Transport) serveStream(ctx context.Context, c *conn) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		t.cfg.ServeStream(ctx, Stream{c})
	}()
	for err := error(nil); err == nil; {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(min(streamRecheck, max(c.ends.Sub(t.cfg.Now()), t.cfg.Tick))):
			err = t.recheckPeer(c)
		}
	}
	_ = c.sock.Close()
	<-done
}
