package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// Identity is the identity in a peer's certificate.
type Identity = identity.Identity

// Header identifies the kind of a frame, its replica group, and the sending and receiving replicas.
// Kinds 1 to 239 are available to users of this package.
type Header struct {
	Kind            uint8
	Group, From, To uint64
	// Sums optionally holds known block checksums for each part of the body. It is used only while
	// the frame is being queued and is not retained.
	Sums []Sum
	// Buffers holds the memory of the parts. The transport retains them while it shares the parts.
	Buffers []*sharedbuf.Buffer
}

// Frame is a received frame, as passed to Handler.Receive.
type Frame struct {
	Kind            uint8
	Group, From, To uint64
	Body            []byte
	// Buffer holds Body. A handler that keeps Body after Receive has returned must retain it.
	Buffer *sharedbuf.Buffer
}

// Request is a bulk request.
type Request struct {
	Kind            uint8
	Group, From, To uint64
	Body            []byte
	// Urgent means that an application waits for the response. It is not sent to the peer.
	Urgent bool
}

// Handler authorizes peers and processes their frames and requests. Its methods are called
// concurrently from many goroutines.
type Handler interface {
	// Authorize checks whether a peer may act as replica from of the group toward this process's
	// replica to. It is called for every outgoing frame and request, and for every incoming one
	// before the body is read, so it must be fast.
	//
	// An error drops an outgoing frame and discards an incoming body. The connection is closed
	// after a rejected bulk request or after 100 consecutive rejected frames, and the error text is
	// sent to the peer.
	Authorize(peer Identity, group, from, to uint64) error
	// Receive handles a frame. Frames arrive in the order of their connection. Receive must not
	// block for long, because it stalls the connection. The handler owns the body.
	Receive(peer Identity, f Frame)
	// Bulk handles a request by writing the response to w. An error reaches the client as a
	// *RemoteError instead of io.EOF. ctx is canceled when the client disconnects. The handler owns
	// the request body.
	Bulk(ctx context.Context, peer Identity, r Request, w io.Writer) error
}

// Config configures a Transport.
type Config struct {
	// Listen is the HOST:PORT to listen on; port 0 selects a free port. If neither Listen nor
	// Listener is set, peers can reach this process only through KeepInTouch.
	Listen string
	// Listener is an already open listener, used if Listen is empty.
	Listener net.Listener
	// TLS returns this process's certificate and its trusted roots. It is called often, so it must
	// be cheap, and it must return the same pointers until something changes (as identity.Files
	// does).
	TLS     func() (*tls.Certificate, *x509.CertPool, error)
	Self    Identity // identity of this process; only peers of the same tenant are allowed
	Handler Handler
	Logger  *slog.Logger // required
	// Lost, if set, is called when an outbound frame connection ends, usually because the peer
	// process has exited.
	Lost func(addr string)
	// ServeStream, if set, serves a connection of DialStream, which is closed when it returns. It must
	// authorize the peer, of which the transport checks only the tenant.
	ServeStream func(context.Context, Stream)

	MaxFrame    int           // maximum body size, the same on all peers; 0 means 32 MiB
	QueueBytes  int           // queue limit per peer, which a single frame may exceed; 0 means 16 MiB
	DialTimeout time.Duration // timeout for connecting and for the handshake; 0 means 5 s
	DeadAfter   time.Duration // silence after which a connection is closed; 0 means 5 s
	Tick        time.Duration // interval of pings and certificate checks; 0 means DeadAfter/4
	BackoffMin  time.Duration // first retry delay, doubled up to BackoffMax; 0 means 50 ms
	BackoffMax  time.Duration // maximum retry delay; 0 means 500 ms
	IdleAfter   time.Duration // idle time after which a link is removed; 0 means 5 min
	BulkPerPeer int           // maximum concurrent bulk requests per peer; 0 means 4
	BulkStall   time.Duration // timeout for a stalled bulk response; 0 means 30 s
	MaxConns    int           // maximum number of accepted connections; 0 means 1024
	LogEvery    time.Duration // minimum interval between warnings of one kind; 0 means 10 s
	Now         func() time.Time
}

const (
	maxMaxFrame = 1 << 30
	minDead     = 20 * time.Millisecond // lower bound of DeadAfter, small for tests
)

func (c Config) withDefaults() (Config, error) {
	var errs []error
	if c.TLS == nil || c.Handler == nil || c.Logger == nil {
		errs = append(errs, errors.New("TLS, Handler and Logger are required"))
	}
	if err := c.Self.Validate(); err != nil {
		errs = append(errs, err)
	}
	setDefault(&c.MaxFrame, 32<<20)
	setDefault(&c.QueueBytes, 16<<20)
	setDefault(&c.DialTimeout, 5*time.Second)
	setDefault(&c.DeadAfter, 5*time.Second)
	setDefault(&c.Tick, c.DeadAfter/4)
	setDefault(&c.BackoffMin, 50*time.Millisecond)
	setDefault(&c.BackoffMax, 500*time.Millisecond)
	setDefault(&c.IdleAfter, 5*time.Minute)
	setDefault(&c.BulkPerPeer, 4)
	setDefault(&c.BulkStall, 30*time.Second)
	setDefault(&c.MaxConns, 1024)
	setDefault(&c.LogEvery, 10*time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.MaxFrame < 1 || c.MaxFrame > maxMaxFrame {
		errs = append(errs, fmt.Errorf("MaxFrame %d; allowed: 1 to %d bytes", c.MaxFrame, maxMaxFrame))
	}
	if c.DeadAfter < minDead || c.BackoffMin < 0 || c.BackoffMax < c.BackoffMin {
		errs = append(errs, fmt.Errorf("DeadAfter %v, BackoffMin %v, BackoffMax %v; allowed: at least %v, at least 0, at least BackoffMin",
			c.DeadAfter, c.BackoffMin, c.BackoffMax, minDead))
	}
	if err := errors.Join(errs...); err != nil {
		return c, fmt.Errorf("transport: %w", err)
	}
	return c, nil
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
