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
)

// Bounds of what a stranger can make the keeper hold.
const (
	helloTimeout     = 5 * time.Second
	maxPendingHellos = 128 // connections from one address that have not said their hello
	maxRecord        = 5 + 16<<10
)

// route hands connections to the tenants' processes until the listener is closed.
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
		if err != nil { // too many files: it passes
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

// handOver returns what has become of a connection.
func (k *keeper) handOver(conn *net.TCPConn) (outcome string) {
	raw, err := conn.SyscallConn()
	if err != nil || conn.SetReadDeadline(time.Now().Add(helloTimeout)) != nil {
		return "no_hello"
	}
	name := serverName(peekRecord(raw))
	if name == "" {
		return "no_hello"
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
		_ = raw.Control(func(fd uintptr) { // fails for a closed connection alone
			if _, _, err := to.WriteMsgUnix([]byte{0}, unix.UnixRights(int(fd)), nil); err == nil {
				outcome = "handed_over"
			}
		})
	}
	return outcome
}

// peekRecord waits for the first record of TLS, and leaves it in the socket.
func peekRecord(raw syscall.RawConn) (record []byte) {
	const header, handshake = 5, 22
	buf := make([]byte, maxRecord)
	_ = raw.Read(func(fd uintptr) bool { // what has come by the deadline is no hello
		n, _, err := unix.Recvfrom(int(fd), buf, unix.MSG_PEEK)
		if err != nil {
			return !errors.Is(err, unix.EAGAIN)
		}
		record = buf[:n]
		return buf[0] != handshake || n >= header+int(binary.BigEndian.Uint16(buf[3:]))
	})
	return record
}

// serverName has crypto/tls read a hello; "" if it is none.
func serverName(record []byte) (name string) {
	_ = tls.Server(recorded{in: bytes.NewReader(record)}, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			name = hello.ServerName
			return nil, io.EOF
		}}).Handshake() // always fails
	return name
}

// recorded is a connection that has only what was recorded, and answers nobody.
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

// connOf takes a descriptor over.
func connOf(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "peer")
	defer f.Close()
	return net.FileConn(f)
}

// Peers is the other end, in a tenant's process: the connections that the keeper hands over.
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
