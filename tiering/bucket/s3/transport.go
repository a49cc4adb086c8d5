package s3

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// newTransport makes connections that end when nothing moves on them. A slow one lives as long as bytes come or go.
func newTransport(cfg Config, p location) (*http.Transport, error) {
	dialer := &net.Dialer{Timeout: min(cfg.Stall, 10*time.Second)}
	t := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		MaxIdleConnsPerHost: 16,
		IdleConnTimeout:     cfg.Stall / 2,
		TLSHandshakeTimeout: min(cfg.Stall, 10*time.Second),
		DisableCompression:  true, // a pack is compressed, and its length is known
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &idleTimeoutConn{Conn: c, stall: cfg.Stall, plain: !p.secure}, nil
		},
	}
	if p.secure {
		t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if cfg.CAFile == "" || !p.secure {
		return t, nil
	}
	pem, err := os.ReadFile(cfg.CAFile)
	if err != nil {
		return nil, fmt.Errorf("bucket %v: AWS_CA_BUNDLE: %w; set it to a file of PEM certificates", p, err)
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("bucket %v: AWS_CA_BUNDLE: %s contains no PEM certificate", p, cfg.CAFile)
	}
	t.TLSClientConfig.RootCAs = roots
	return t, nil
}

// The other end of a connection without TLS speaks it; or may speak it, as the alert that says so is often lost.
var (
	errTLS        = errors.New("the server requires TLS")
	errNoResponse = errors.New("the server closed the connection without a response")
)

// moving is a connection that breaks when no byte has come or gone for a while. Each direction keeps the other alive: the answer to a long
// PUT comes late.
type idleTimeoutConn struct {
	net.Conn
	stall    time.Duration
	plain    bool // without TLS
	received atomic.Bool
	why      atomic.Pointer[error] // errTLS or errSilent: whichever direction fails next says so, too, as one of the errors gets lost in net/http
}

// Read implements net.Conn.
func (c *idleTimeoutConn) Read(p []byte) (int, error) {
	c.extendDeadline()
	n, err := c.Conn.Read(p)
	if c.plain && !c.received.Load() && n >= 2 && p[0] == 0x15 && p[1] == 3 { // an alert, of any version of TLS (RFC 8446, 5.1)
		c.why.Store(&errTLS)
		return 0, errTLS
	}
	if n > 0 {
		c.received.Store(true)
		c.extendDeadline()
	}
	return n, c.explain(err)
}

// Write implements net.Conn.
func (c *idleTimeoutConn) Write(p []byte) (int, error) {
	c.extendDeadline()
	n, err := c.Conn.Write(p)
	return n, c.explain(err)
}

// explain says of a connection without TLS that the other end went away before it said anything.
func (c *idleTimeoutConn) explain(err error) error {
	if err == nil || !c.plain || c.received.Load() {
		return err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		c.why.CompareAndSwap(nil, &errNoResponse)
	}
	if why := c.why.Load(); why != nil {
		return *why
	}
	return err
}

func (c *idleTimeoutConn) extendDeadline() { _ = c.SetDeadline(time.Now().Add(c.stall)) } // fails only for a closed connection, as what comes next
