package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// NewTransport returns the transport that an Endpoint with this configuration would use, for the clients
// of other object stores.
func NewTransport(cfg Config) (*http.Transport, error) {
	u, _ := url.Parse(cfg.URL) // only errors mention the location
	u = cmp.Or(u, &url.URL{})
	return newTransport(cfg.withDefaults(), location{secure: true, host: u.Host, bucket: u.Path})
}

// newTransport returns a transport whose connections time out only when no data is transferred. A
// slow connection stays open as long as it makes progress.
func newTransport(cfg Config, p location) (*http.Transport, error) {
	dialer := &net.Dialer{Timeout: min(cfg.Stall, 10*time.Second)}
	t := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		MaxIdleConnsPerHost: 16,
		IdleConnTimeout:     cfg.Stall / 2,
		TLSHandshakeTimeout: min(cfg.Stall, 10*time.Second),
		DisableCompression:  true, // packs are already compressed, and their length is known
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := dialer.DialContext(ctx, network, cmp.Or(cfg.Address, address))
			if err != nil {
				return nil, err
			}
			return &idleTimeoutConn{Conn: c, stall: cfg.Stall, plain: !p.secure}, nil
		},
	}
	if cfg.Address != "" {
		t.Proxy = nil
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

// These errors indicate a plain HTTP connection to a TLS server. errTLS is certain. errNoResponse
// is only a hint, for the common case that the server's TLS alert is lost.
var (
	errTLS        = errors.New("the server requires TLS")
	errNoResponse = errors.New("the server closed the connection without a response")
)

// idleTimeoutConn is a connection that fails when no data has been sent or received for a while.
// Traffic in either direction extends the deadline, because the response to a long PUT arrives only
// at the end.
type idleTimeoutConn struct {
	net.Conn
	stall    time.Duration
	plain    bool // the connection does not use TLS
	received atomic.Bool
	// why is errTLS or errNoResponse once either has occurred. Both directions then report it,
	// because net/http discards the error of one direction.
	why atomic.Pointer[error]
}

// Read implements net.Conn.
func (c *idleTimeoutConn) Read(p []byte) (int, error) {
	c.extendDeadline()
	n, err := c.Conn.Read(p)
	// Detect an alert record of any TLS version (RFC 8446, 5.1).
	if c.plain && !c.received.Load() && n >= 2 && p[0] == 0x15 && p[1] == 3 {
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

// explain replaces err with a hint about TLS if the server closed a plain connection before sending
// anything.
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

// extendDeadline restarts the idle timeout. It fails only for a closed connection, which the next
// read or write reports.
func (c *idleTimeoutConn) extendDeadline() { _ = c.SetDeadline(time.Now().Add(c.stall)) }
