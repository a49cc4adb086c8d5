package telemetry

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

func clientTLS(cfg Config) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if cfg.Certificate != "" {
		pem, err := readPEM("CERTIFICATE", cfg.Certificate)
		if err != nil {
			return nil, err
		}
		c.RootCAs = x509.NewCertPool()
		if !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, &certificateError{"CERTIFICATE", errors.New("no valid PEM certificate found")}
		}
	}
	if cfg.ClientCertificate == "" {
		return c, nil
	}
	certificate, err := readPEM("CLIENT_CERTIFICATE", cfg.ClientCertificate)
	if err != nil {
		return nil, err
	}
	key, err := readPEM("CLIENT_KEY", cfg.ClientKey)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return nil, &certificateError{"CLIENT_CERTIFICATE", err}
	}
	c.Certificates = []tls.Certificate{pair}
	return c, nil
}

// certificateError reports that the PEM file named by an exporter variable is unusable. The error
// is retryable, because a mounted Secret may appear later.
type certificateError struct {
	variable string
	err      error
}

func (e *certificateError) Error() string { return otlpPrefix + e.variable + ": " + e.err.Error() }
func (e *certificateError) Unwrap() error { return e.err }

func isPEM(value string) bool { return strings.HasPrefix(strings.TrimSpace(value), "-----BEGIN ") }

// readPEM returns value if it is PEM text. Otherwise it returns the PEM blocks of the file named by
// value, which may have a byte order mark.
func readPEM(variable, value string) ([]byte, error) {
	if isPEM(value) {
		return []byte(value), nil
	}
	data, err := os.ReadFile(value)
	if err == nil {
		data, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	}
	var blocks []byte
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, pem.EncodeToMemory(block)...)
	}
	if err == nil && blocks == nil {
		err = fmt.Errorf("%s is not a PEM file: it has no block from -----BEGIN to -----END", value)
	}
	if err != nil {
		return nil, &certificateError{variable, err}
	}
	return blocks, nil
}

// protocolMismatchError reports that the endpoint serves a different protocol than the one that the
// exporter used.
type protocolMismatchError struct {
	protocol string // ProtocolHTTP, ProtocolGRPC, or "" for TLS
	silent   bool   // protocol unknown: the server closed without responding
}

func (e *protocolMismatchError) Error() string {
	if e.silent {
		return "the OTLP receiver closed the connection without a response"
	}
	return "the port serves " + protocolName(e.protocol)
}

func protocolName(protocol string) string {
	switch protocol {
	case ProtocolGRPC:
		return "gRPC"
	case "":
		return "TLS"
	}
	return "HTTP"
}

// sniffingDialer returns a dialer for plaintext connections that inspects the receiver's first
// bytes to detect its protocol. The clients would only report a response in another protocol as
// malformed.
func (s *netSink) sniffingDialer() func(ctx context.Context, network, address string) (net.Conn, error) {
	grpc := s.protocol == ProtocolGRPC
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			s.cause.Store(&err)
			return nil, err
		}
		return &sniffingConn{Conn: c, grpc: grpc, first: make(chan struct{}), mismatch: &s.cause}, nil
	}
}

type sniffingConn struct {
	net.Conn
	grpc     bool          // whether the receiver is expected to serve gRPC
	first    chan struct{} // closed when the first Read has returned
	sniffed  bool
	mismatch *atomic.Pointer[error]
	buffer   []byte // for ReadFrom
}

// closedByPeer reports whether the remote end closed the connection before reading all data. Reads
// also return EPIPE if the remote end had already shut down its sending side.
func closedByPeer(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// ReadFrom sends a request body in larger writes than io.Copy, because each one wakes the receiver.
func (c *sniffingConn) ReadFrom(body io.Reader) (int64, error) {
	if c.buffer == nil {
		c.buffer = make([]byte, 256<<10)
	}
	return io.CopyBuffer(struct{ io.Writer }{c}, body, c.buffer)
}

// Read checks the first bytes received for a protocol mismatch. It must not be called concurrently.
func (c *sniffingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.sniffed {
		return n, err
	}
	defer close(c.first)
	c.sniffed = true
	if errors.Is(err, io.EOF) || closedByPeer(err) {
		c.mismatch.Store(new(error(&protocolMismatchError{silent: true})))
	}
	if n == 0 {
		return n, err
	}
	mismatch := &protocolMismatchError{}
	switch first := p[:n]; {
	case n >= 2 && first[0] == 0x15 && first[1] == 3: // TLS alert, any version (RFC 8446, 5.1)
	case isSettings(first) && !c.grpc:
		mismatch.protocol = ProtocolGRPC
	// HTTP/1 servers respond to an HTTP/2 preface with either a status line or a bare error page.
	case n >= settingsHeader && !isSettings(first) && c.grpc:
		mismatch.protocol = ProtocolHTTP
	default:
		return n, err
	}
	c.mismatch.Store(new(error(mismatch)))
	return 0, mismatch
}

// Write may notice the closed connection before Read does. In that case it waits briefly for the
// first Read, because the bytes that the server sent are more informative than the write error.
func (c *sniffingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if closedByPeer(err) {
		select {
		case <-c.first:
		case <-time.After(time.Second):
		}
	}
	return n, err
}

const settingsHeader = 9

// isSettings recognizes the SETTINGS frame that every HTTP/2 server sends first (RFC 9113, 3.4 and
// 6.5): a whole number of 6-byte settings on stream 0.
func isSettings(b []byte) bool {
	return len(b) >= settingsHeader && b[0] == 0 && (int(b[1])<<8|int(b[2]))%6 == 0 && b[3] == 4 && b[4]&^1 == 0 && string(b[5:9]) == "\x00\x00\x00\x00"
}

// unreachable adds troubleshooting advice to the error of an export that got no usable response.
// The result is always retryable.
func (s *netSink) unreachable(err error) error {
	e := &exportError{reason: err.Error(), err: err}
	host, name := s.url.Hostname(), s.url.Host
	if mismatch, ok := errors.AsType[*protocolMismatchError](err); ok && mismatch.silent {
		e.fix = "check that the endpoint is an OTLP receiver; if it requires TLS, use " + s.as(s.protocol, true)
		return e
	} else if ok {
		e.reason = fmt.Sprintf("%s: the port serves %s, not %s",
			name, protocolName(mismatch.protocol), protocolName(s.protocol))
		e.fix = "use " + s.as(mismatch.protocol, false)
		switch mismatch.protocol {
		case "":
			e.reason, e.fix = name+": the port requires TLS", "use "+s.as(s.protocol, true)
		case ProtocolHTTP:
			e.fix += ", or the receiver's gRPC port (usually 4317); the usual HTTP endpoint is http://" + host + ":4318"
		}
		return e
	}
	if _, ok := errors.AsType[*certificateError](err); ok {
		e.fix = "set the variable to a PEM file that this process can read"
	} else if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || errors.Is(err, http.ErrSchemeMismatch) {
		e.fix = "the port does not serve TLS: use " + s.as(s.protocol, false)
	} else if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		e.fix = "the receiver's CA is not trusted: set " + otlpPrefix + "CERTIFICATE to a PEM file with the CA certificate"
	} else if _, ok := errors.AsType[x509.HostnameError](err); ok {
		e.fix = "use a host name that is listed in the receiver's certificate"
	} else if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		e.fix = "no such host: correct the host name; in a cluster, use SERVICE.NAMESPACE.svc"
	} else if errors.Is(err, context.DeadlineExceeded) {
		e.fix = fmt.Sprintf("no response within %v: check whether the receiver is overloaded, or raise %sTIMEOUT (ms)",
			s.cfg.Timeout, otlpPrefix)
	} else if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		e.fix = "cannot connect: start the receiver, or correct the port (usually 4318 for HTTP, 4317 for gRPC)"
	}
	return e
}
