package remote

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"
)

// Conn is an authenticated connection between a client and a server.
type Conn interface {
	io.Reader
	// Write sends all parts, and does not retain them. Calls are serialized. It must fail if the peer
	// accepts no data for several seconds.
	Write(parts ...[]byte) error
	// Close makes pending calls fail. It may be called concurrently and repeatedly.
	Close() error
}

// kind is the type of a frame.
type kind uint8

const (
	kindHello     kind = iota + 1 // to the server: the volume and the pod
	kindWelcome                   // to the client: this process owns the volume
	kindRefusal                   // to the client: why the connection is closed
	kindRequest                   // to the server
	kindReply                     // to the client
	kindHeartbeat                 // to the client: requests are pending, and the owner is current
	kindInterrupt                 // to the server: end the wait for a lock
	kindOrphans                   // to the client: which of these inodes are unused?
	kindUnused                    // to the server: the response to kindOrphans

	// The remaining kinds are those of a control connection, apart from its welcome or refusal.
	kindControl  // to the server: like kindHello, with the token of a link
	kindRenew    // to the server: a request for a lease
	kindLease    // to the client: the response
	kindRecall   // to the client: drop these inodes from the cache
	kindRecalled // to the server: the acknowledgment
	kindRelease  // to the server: the cache was dropped
)

// leaseRenewed is the frame ID of a kindLease that is not a refusal.
const leaseRenewed = 1

const (
	magic      = "RMRC"
	version    = 1
	headerSize = 28
	maxHead    = 64 << 10

	// Each request takes its data, and at least minCost, from the client's window until it has a reply.
	// That bounds the memory that a client can occupy in the server.
	window       = changeWindow + MaxData
	changeWindow = 4 * MaxData // the part of its window that a client uses for changes
	minCost      = changeWindow / 64
	// maxWaits limits the lock waits of a client, which do not count toward its window.
	maxWaits = 1024

	heartbeatEvery = 500 * time.Millisecond
)

// ErrMalformed is wrapped by the errors for invalid frames, after which the connection is closed.
var ErrMalformed = errors.New("malformed message on a remote mount's connection")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// cost returns the share of the window that a request with this much data takes.
func cost(a *Args, data int) int64 {
	if a.Op == OpRead || a.Op == OpCopyRange {
		data += int(min(a.Length, MaxData))
	}
	return int64(max(data, minCost))
}

// frame is a received frame. Its data is read separately, so that the receiver can choose the buffer.
type frame struct {
	kind      kind
	id        uint64
	head      []byte // valid until the next frame is read
	dataBytes int

	sum, want uint32 // the checksum so far, and that in the header
}

// framer reads and writes the frames of one connection. Only one goroutine may read.
type framer struct {
	conn Conn
	r    *bufio.Reader
	in   []byte

	mu  sync.Mutex
	out []byte // frames that are queued
}

func newFramer(conn Conn) *framer { return &framer{conn: conn, r: bufio.NewReaderSize(conn, 4096)} }

// send writes a frame, whose head appendHead supplies. After an error the connection is closed.
func (f *framer) send(k kind, id uint64, appendHead func([]byte) []byte, data []byte) error {
	return cmp.Or(f.queue(k, id, appendHead, data), f.flush())
}

// queue is like send, but may leave a small frame to the next flush, so that several share a packet.
func (f *framer) queue(k kind, id uint64, appendHead func([]byte) []byte, data []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	start := len(f.out)
	f.out = le.AppendUint64(append(append(f.out, magic...), version, byte(k), 0, 0), id)
	if f.out = append(f.out, make([]byte, 12)...); appendHead != nil {
		f.out = appendHead(f.out)
	}
	b := f.out[start:]
	le.PutUint32(b[16:], uint32(len(b)-headerSize))
	le.PutUint32(b[20:], uint32(len(data)))
	le.PutUint32(b[24:], crc32.Update(crc32.Update(crc32.Checksum(b[:24], castagnoli), castagnoli, b[headerSize:]), castagnoli, data))
	if len(data) > 8<<10 {
		return f.write(f.out, data)
	} else if f.out = append(f.out, data...); len(f.out) >= minCost {
		return f.write(f.out)
	}
	return nil
}

// flush writes the queued frames.
func (f *framer) flush() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.out) == 0 {
		return nil
	}
	return f.write(f.out)
}

// write sends parts that begin with f.out. f.mu must be held.
func (f *framer) write(parts ...[]byte) error {
	err := f.conn.Write(parts...)
	if f.out = f.out[:0]; err != nil {
		_ = f.conn.Close()
	}
	return err
}

// next reads a frame up to its data. The caller must then call data, which verifies the frame.
func (f *framer) next() (frame, error) {
	var h [headerSize]byte
	if _, err := io.ReadFull(f.r, h[:]); err != nil {
		return frame{}, err
	}
	head, data := le.Uint32(h[16:]), le.Uint32(h[20:])
	if string(h[:4]) != magic || h[4] != version || head > maxHead || data > MaxData {
		return frame{}, fmt.Errorf("%w: header %x", ErrMalformed, h)
	}
	if int(head) > cap(f.in) {
		f.in = make([]byte, head)
	}
	fr := frame{kind: kind(h[5]), id: le.Uint64(h[8:]), head: f.in[:head], dataBytes: int(data), want: le.Uint32(h[24:])}
	_, err := io.ReadFull(f.r, fr.head)
	fr.sum = crc32.Update(crc32.Checksum(h[:24], castagnoli), castagnoli, fr.head)
	return fr, err
}

// data reads the data of a frame, into buf if that is large enough.
func (f *framer) data(fr *frame, buf []byte) ([]byte, error) {
	if len(buf) < fr.dataBytes {
		buf = make([]byte, fr.dataBytes)
	}
	buf = buf[:fr.dataBytes]
	if _, err := io.ReadFull(f.r, buf); err != nil {
		return nil, err
	}
	if crc32.Update(fr.sum, castagnoli, buf) != fr.want {
		return nil, fmt.Errorf("%w: checksum mismatch", ErrMalformed)
	}
	return buf, nil
}

// nextWhole reads a frame whose data is not needed.
func (f *framer) nextWhole() (frame, error) {
	fr, err := f.next()
	if err == nil {
		_, err = f.data(&fr, nil)
	}
	return fr, err
}
