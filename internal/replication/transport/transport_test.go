package transport

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/identity"
)

// waitTimeout is how long a test waits for an expected event. It is generous because the machine
// may be busy.
const waitTimeout = 60 * time.Second

// peer is a test transport with a Handler that records the received frames.
type peer struct {
	*Transport
	id  Identity
	log *logBuffer

	mu        sync.Mutex // guards the fields below
	authorize func(peer Identity, group, from, to uint64) error
	got       []Frame
	from      []Identity
	arrived   chan struct{} // closed and replaced when a frame arrives
	hold      chan struct{} // if set, Receive blocks until this channel is closed
	bulk      func(ctx context.Context, r Request, w io.Writer) error
}

func (p *peer) Authorize(who Identity, group, from, to uint64) error {
	p.mu.Lock()
	f := p.authorize
	p.mu.Unlock()
	if f == nil {
		return nil
	}
	return f(who, group, from, to)
}

func (p *peer) Receive(who Identity, f Frame) {
	p.mu.Lock()
	hold := p.hold
	p.mu.Unlock()
	if hold != nil {
		<-hold
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f.Body, f.Buffer = append([]byte(nil), f.Body...), nil
	p.got, p.from = append(p.got, f), append(p.from, who)
	close(p.arrived)
	p.arrived = make(chan struct{})
}

func (p *peer) Bulk(ctx context.Context, _ Identity, r Request, w io.Writer) error {
	p.mu.Lock()
	f := p.bulk
	p.mu.Unlock()
	return f(ctx, r, w)
}

// holds blocks Receive until release is called or the test ends.
func (p *peer) holds(t testing.TB) (release func()) {
	hold := make(chan struct{})
	p.mu.Lock()
	p.hold = hold
	p.mu.Unlock()
	release = sync.OnceFunc(func() { close(hold) })
	t.Cleanup(release)
	return release
}

// frames waits until at least n frames have arrived and returns them.
func (p *peer) frames(t testing.TB, n int) []Frame {
	t.Helper()
	timer := time.NewTimer(waitTimeout)
	defer timer.Stop()
	for {
		p.mu.Lock()
		got, arrived := p.got, p.arrived
		p.mu.Unlock()
		if len(got) >= n {
			return got
		}
		select {
		case <-arrived:
		case <-timer.C:
			t.Fatalf("%d frames of %d arrived; log:\n%s", len(got), n, p.log)
		}
	}
}

// logBuffer collects log output and is safe for concurrent use.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// world creates peers whose certificates are issued by one CA.
type world struct {
	t   testing.TB
	dir string // directory of the CA
	ca  *identity.CA
}

// root reads the CA's root certificate and key from its file.
func (w *world) root() (*x509.Certificate, crypto.Signer) {
	w.t.Helper()
	b, err := os.ReadFile(filepath.Join(w.dir, "ca.pem"))
	require.NoError(w.t, err)
	pair, err := tls.X509KeyPair(b, b)
	require.NoError(w.t, err)
	return pair.Leaf, pair.PrivateKey.(crypto.Signer)
}

func newWorld(t testing.TB) *world {
	dir := t.TempDir()
	ca, err := identity.OpenCA(dir, nil)
	require.NoError(t, err)
	return &world{t, dir, ca}
}

// newWorldOf returns a world that reuses an existing CA, for use in a subtest.
func newWorldOf(t testing.TB, ca *identity.CA) *world { return &world{t: t, ca: ca} }

// fixed returns a Config.TLS function that always returns the same credentials.
func fixed(t testing.TB, c *identity.Credentials) func() (*tls.Certificate, *x509.CertPool, error) {
	cert := &tls.Certificate{PrivateKey: c.Key, Leaf: c.Chain[0]}
	for _, x := range c.Chain {
		cert.Certificate = append(cert.Certificate, x.Raw)
	}
	roots := x509.NewCertPool()
	for _, r := range c.Roots {
		roots.AddCert(r)
	}
	return func() (*tls.Certificate, *x509.CertPool, error) { return cert, roots, nil }
}

func (w *world) issue(id Identity) func() (*tls.Certificate, *x509.CertPool, error) {
	w.t.Helper()
	c, err := w.ca.Issue(id, 0)
	require.NoError(w.t, err)
	return fixed(w.t, c)
}

func member(pod string) Identity {
	return Identity{Tenant: "shop", Pod: pod, Volumes: []string{"data-db-0"}}
}

// peer opens a transport for pod. The change functions can modify its configuration.
func (w *world) peer(pod string, change ...func(*Config)) *peer {
	w.t.Helper()
	p := &peer{id: member(pod), log: new(logBuffer), arrived: make(chan struct{})}
	cfg := Config{
		Listen: "127.0.0.1:0", TLS: w.issue(p.id), Self: p.id, Handler: p,
		Logger:     slog.New(slog.NewTextHandler(p.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		BackoffMin: time.Millisecond, BackoffMax: 20 * time.Millisecond, DeadAfter: 30 * time.Second, DialTimeout: 30 * time.Second,
	}
	for _, c := range change {
		c(&cfg)
	}
	eventually(w.t, "open", func() bool { // a reused port may briefly be taken by another socket
		var err error
		p.Transport, err = Open(w.t.Context(), cfg)
		require.True(w.t, err == nil || cfg.Listen != "127.0.0.1:0", "%v", err)
		return err == nil
	})
	w.t.Cleanup(func() { require.NoError(w.t, p.Close()) })
	return p
}

// eventually polls until ok returns true, for at most waitTimeout.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	require.Eventually(t, ok, waitTimeout, 2*time.Millisecond, what)
}

// waitForLog waits until the peer's log contains text.
func (p *peer) waitForLog(t testing.TB, text string) {
	t.Helper()
	eventually(t, text, func() bool { return strings.Contains(p.log.String(), text) })
}

func TestFramesArrive(t *testing.T) {
	w := newWorld(t)
	a, b := w.peer("db-0"), w.peer("db-1")
	big := bytes.Repeat([]byte("0123456789abcdef"), 300<<10/16)
	require.True(t, a.Send(b.Addr(), Header{Kind: 1, Group: 7, From: 1, To: 2}, []byte("one "), nil, []byte("frame")))
	require.True(t, a.Send(b.Addr(), Header{Kind: 2, Group: 1 << 63, From: 1 << 62, To: 2}))
	require.True(t, a.Send(b.Addr(), Header{Kind: 239, Group: 7, From: 1, To: 2}, big))
	got := b.frames(t, 3)
	require.Equal(t, []Frame{
		{1, 7, 1, 2, []byte("one frame"), nil},
		{2, 1 << 63, 1 << 62, 2, nil, nil},
		{239, 7, 1, 2, big, nil},
	}, got)
	require.Equal(t, a.id, b.from[0])
	require.True(t, b.Send(a.Addr(), Header{Kind: 9, Group: 7, From: 2, To: 1}, []byte("back")))
	require.Equal(t, "back", string(a.frames(t, 1)[0].Body))
}

func TestOrderOfManyFrames(t *testing.T) {
	w := newWorld(t)
	a, b := w.peer("db-0"), w.peer("db-1")
	const n = 20000
	for i := range n {
		require.True(t, a.Send(b.Addr(), Header{Kind: 1, Group: uint64(i)}, []byte(strings.Repeat("x", i%300))))
	}
	for i, f := range b.frames(t, n) {
		require.Equal(t, uint64(i), f.Group)
		require.Len(t, f.Body, i%300)
	}
}

func TestBulk(t *testing.T) {
	w := newWorld(t)
	a, b := w.peer("db-0"), w.peer("db-1")
	b.bulk = func(_ context.Context, r Request, w io.Writer) error {
		for range r.To {
			if _, err := w.Write(r.Body); err != nil {
				return err
			}
		}
		if r.Kind == 9 {
			return coded{"no such blob", 404}
		}
		return nil
	}
	body := bytes.Repeat([]byte("content!"), 10000)
	for _, times := range []uint64{0, 1, 3, 40} {
		r, err := a.Transport.Bulk(t.Context(), b.Addr(), Request{Kind: 1, Group: 7, From: 1, To: times, Body: body})
		require.NoError(t, err)
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.Equal(t, bytes.Repeat(body, int(times)), got)
	}
	require.EqualValues(t, 1, b.count.connections[inbound].Load(), "requests share a connection")

	_, err := a.Transport.Bulk(t.Context(), b.Addr(), Request{Kind: 9, Group: 7, From: 1})
	var remote *RemoteError
	require.ErrorAs(t, err, &remote)
	require.Equal(t, RemoteError{b.Addr(), 404, "no such blob"}, *remote)

	r, err := a.Transport.Bulk(t.Context(), b.Addr(), Request{Kind: 9, Group: 7, From: 1, To: 1, Body: body})
	require.NoError(t, err, "the response started before the handler failed")
	got, err := io.ReadAll(r)
	require.ErrorAs(t, err, &remote)
	require.Less(t, len(got), len(body)+1)
	require.EqualValues(t, 1, b.count.connections[inbound].Load(), "a failed request leaves the connection usable")
}

type coded struct {
	text string
	code uint32
}

func (c coded) Error() string { return c.text }
func (c coded) Code() uint32  { return c.code }

func crcOf(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }
