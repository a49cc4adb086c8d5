package keeper

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/tiering/bucket/relay"
	"github.com/remora-storage/remora/volume/health"
)

// These limits bound the resources that an unauthenticated peer can tie up.
const (
	helloTimeout     = 5 * time.Second
	maxPendingHellos = 128 // connections per address that have not sent a ClientHello
	maxRecord        = 5 + 16<<10
)

// route passes connections to the tenant processes until the listener is closed.
func (k *keeper) route(l net.Listener) {
	var mu sync.Mutex
	pending := map[string]int{}
	count := func(from string, n int) int {
		mu.Lock()
		defer mu.Unlock()
		if pending[from] += n; pending[from] == 0 {
			delete(pending, from)
		}
		return pending[from]
	}
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // probably a temporary shortage of file descriptors
			time.Sleep(100 * time.Millisecond)
			continue
		}
		k.running.Go(func() {
			from, outcome := conn.RemoteAddr().(*net.TCPAddr).IP.String(), "no_hello"
			defer count(from, -1)
			defer conn.Close()
			if count(from, 1) <= maxPendingHellos {
				outcome = k.handOver(conn.(*net.TCPConn))
			}
			k.metrics.connections.WithLabelValues(outcome).Inc()
		})
	}
}

// handOver passes a connection to the process that its ClientHello names, and returns the outcome
// for the metric.
func (k *keeper) handOver(conn *net.TCPConn) (outcome string) {
	raw, err := conn.SyscallConn()
	if err != nil || conn.SetReadDeadline(time.Now().Add(helloTimeout)) != nil {
		return "no_hello"
	}
	hello := peekRecord(raw)
	name := serverName(hello)
	if name == "" {
		return "no_hello"
	}
	if name == health.EchoService && conn.SetWriteDeadline(time.Now().Add(helloTimeout)) == nil {
		_, _ = io.CopyN(conn, conn, int64(len(hello))) // the peer notices a failure
		return "echoed"
	}
	if name == relay.Service {
		return k.toRelay(conn)
	}
	k.mu.Lock()
	t := k.tenants[name]
	k.mu.Unlock()
	if t == nil {
		return "unknown_tenant"
	}
	outcome = "process_away"
	if to := t.peers.Load(); to != nil && to.SetWriteDeadline(time.Now().Add(time.Second)) == nil {
		// Control fails only if the connection is closed.
		_ = raw.Control(func(fd uintptr) {
			if _, _, err := to.WriteMsgUnix([]byte{0}, unix.UnixRights(int(fd)), nil); err == nil {
				outcome = "handed_over"
			}
		})
	}
	return outcome
}

// peekRecord waits for the first TLS record, and returns it without consuming it.
func peekRecord(raw syscall.RawConn) (record []byte) {
	const header, handshake = 5, 22
	buf := make([]byte, maxRecord)
	// After a timeout, the partial record fails to parse as a ClientHello.
	_ = raw.Read(func(fd uintptr) bool {
		n, _, err := unix.Recvfrom(int(fd), buf, unix.MSG_PEEK)
		if err != nil {
			return !errors.Is(err, unix.EAGAIN)
		}
		record = buf[:n]
		return buf[0] != handshake || n >= header+int(binary.BigEndian.Uint16(buf[3:]))
	})
	return record
}

// serverName returns the server name in a TLS ClientHello, or "" if the record is not one.
func serverName(record []byte) (name string) {
	_ = tls.Server(recorded{in: bytes.NewReader(record)}, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			name = hello.ServerName
			return nil, io.EOF
		}}).Handshake() // the handshake is always aborted
	return name
}

// recorded is a connection that replays recorded bytes and rejects writes.
type recorded struct {
	net.Conn
	in io.Reader
}

func (r recorded) Read(b []byte) (int, error) { return r.in.Read(b) }
func (recorded) Write([]byte) (int, error)    { return 0, io.ErrClosedPipe }

func socketPair() (*net.UnixConn, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("socketpair: %w", err)
	}
	ours, err := connOf(fds[0])
	if err != nil {
		return nil, nil, errors.Join(err, unix.Close(fds[1]))
	}
	return ours.(*net.UnixConn), os.NewFile(uintptr(fds[1]), "peers"), nil
}

// connOf converts a descriptor to a net.Conn, and closes the descriptor.
func connOf(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "peer")
	defer f.Close()
	return net.FileConn(f)
}

// Peers returns, in a tenant's process, a listener for the connections that the keeper passes to
// it.
func Peers() (net.Listener, error) {
	const inherited = 3
	conn, err := connOf(inherited)
	from, ok := conn.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(fmt.Errorf("%s is set, but this process was not started by `remora keeper`", TokenVariable), err)
	}
	return handedOver{from}, nil
}

type handedOver struct{ *net.UnixConn }

func (l handedOver) Addr() net.Addr { return l.LocalAddr() }

func (l handedOver) Accept() (net.Conn, error) {
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := l.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) != 1 {
		return nil, errors.Join(errors.New("the keeper's message contains no connection descriptor"), err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return nil, err
	}
	return connOf(fds[0])
}
