package holder

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// responseTimeout limits the wait for the holder's response, which normally takes microseconds.
const responseTimeout = 10 * time.Second

// Client is a sidecar's handle to one mount. Its exported fields are set by Attach and do not
// change, except that KeepRequests sets Requests. StoreInit, Ready, Lost and Offer must not be
// called concurrently with each other.
type Client struct {
	FD        int    // blocking, close-on-exec descriptor of /dev/fuse; closed by Close
	SessionID uint64 // identifies the FUSE connection; request IDs restart when it changes
	State     State  // if Fresh, read INIT from FD; otherwise, adopt Init and Reply
	Init      []byte // the kernel's INIT request; nil if Fresh
	Reply     []byte // the reply to INIT; nil if Fresh
	Syncfs    bool   // sync(2) and syncfs(2) arrive as SYNCFS
	// DirectWrites means that the kernel can erase an append in the page cache.
	DirectWrites bool
	// Requests is the request file (see KeepRequests), or nil if the holder has none. Close closes
	// it.
	Requests *os.File

	namespace           *os.File // see pinMountNamespace
	volume              string
	sentInit, sentReply []byte // the arguments of StoreInit, kept for Offer
	close               sync.Once

	mu   sync.Mutex
	link *link // connection to the holder; replaced by Offer
}

// Unused reports whether no sidecar had served the connection before Attach.
func (c *Client) Unused() bool { return c.State == Fresh || c.State == Stubbed }

// link is one connection to the holder.
type link struct {
	conn      *net.UnixConn
	responses chan response
	done      chan struct{} // closed when the connection to the holder ends
}

func newLink(conn *net.UnixConn) *link {
	l := &link{conn: conn, responses: make(chan response), done: make(chan struct{})}
	go l.read()
	return l
}

// Attach requests the mount of volume from the holder that listens at path. ctx applies only to
// this call.
func Attach(ctx context.Context, path, volume string) (*Client, error) {
	conn, err := Dial(ctx, path)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	c, err := attach(conn, volume)
	if err == nil && !stop() {
		c.closeFiles()
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("attach %s: %w", volume, err)
	}
	c.volume, c.link = volume, newLink(conn)
	return c, nil
}

// Offer passes the FUSE descriptor to a restarted holder that listens at path, and registers this
// process as the mount's server. A *RefusedError is permanent: this process no longer owns the
// mount.
func (c *Client) Offer(ctx context.Context, path string) error {
	init, reply := c.Init, c.Reply
	if c.sentInit != nil {
		init, reply = c.sentInit, c.sentReply
	}
	conn, err := Dial(ctx, path)
	if err != nil {
		return err
	}
	fds := []int{c.FD}
	if c.Requests != nil {
		// The FUSE descriptor goes last, because a holder that predates request files takes only
		// the last descriptor.
		fds = []int{int(c.Requests.Fd()), c.FD}
	}
	b, err := line(request{Op: "offer", Volume: c.volume, Session: strconv.FormatUint(c.SessionID, 16), Init: init, Reply: reply,
		Requests: c.Requests != nil, Syncfs: c.Syncfs})
	if err == nil {
		_, _, err = conn.WriteMsgUnix(b, unix.UnixRights(fds...), nil)
	}
	if err != nil {
		conn.Close()
		return fmt.Errorf("offer %s: %w", c.volume, err)
	}
	l := newLink(conn)
	if err := l.response("offer"); err != nil {
		conn.Close()
		return fmt.Errorf("offer %s: %w", c.volume, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link.conn.Close()
	c.link = l
	return nil
}

func attach(conn *net.UnixConn, volume string) (*Client, error) {
	b, err := line(request{Op: "attach", Volume: volume, Requests: true, Syncfs: true})
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(b); err != nil {
		return nil, err
	}
	a, fds, err := readAttached(conn)
	if err != nil {
		return nil, err
	}
	session, err := strconv.ParseUint(a.Session, 16, 64)
	if err != nil {
		closeAll(fds)
		return nil, fmt.Errorf("parse session ID: %w", err)
	}
	c := &Client{FD: fds[0], SessionID: session, State: a.State, Init: a.Init, Reply: a.Reply, Syncfs: a.Syncfs,
		DirectWrites: a.DirectWrites}
	c.namespace = pinMountNamespace()
	if len(fds) > 1 {
		c.Requests = os.NewFile(uintptr(fds[1]), "requests")
	}
	return c, nil
}

// readAttached reads the response to attach and its descriptors. It cannot read too far, because
// the holder sends nothing more until the next request.
func readAttached(conn *net.UnixConn) (a response, fds []int, err error) {
	var text []byte
	buf, oob := make([]byte, maxLine), make([]byte, unix.CmsgSpace(2*4))
	for !bytes.HasSuffix(text, []byte("\n")) && len(text) < maxLine && err == nil {
		var n, oobn int
		if n, oobn, _, _, err = conn.ReadMsgUnix(buf, oob); err != nil {
			break // n is -1
		}
		text = append(text, buf[:n]...)
		if oobn > 0 {
			fds, err = parseRights(oob[:oobn])
		}
	}
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	if err == nil {
		err = a.err()
	}
	want := 1
	if a.Requests {
		want = 2
	}
	if err == nil && len(fds) != want {
		err = fmt.Errorf("the holder sent %d descriptors instead of %d", len(fds), want)
	}
	if err != nil {
		closeAll(fds)
		fds = nil
	}
	return a, fds, err
}

func parseRights(oob []byte) ([]int, error) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nil, err
	}
	for _, m := range messages {
		if fds, err := unix.ParseUnixRights(&m); err == nil {
			for _, fd := range fds {
				unix.CloseOnExec(fd)
			}
			return fds, nil
		}
	}
	return nil, errors.New("the holder sent no descriptor")
}

func closeAll(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}

// read delivers responses until the holder closes the connection.
func (l *link) read() {
	defer close(l.done)
	lines := bufio.NewScanner(l.conn)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		var a response
		if err := json.Unmarshal(lines.Bytes(), &a); err != nil {
			return
		}
		select {
		case l.responses <- a:
		case <-time.After(responseTimeout): // an unsolicited response means that the holder is broken
			return
		}
	}
	_ = lines.Err() // callers treat a failed connection like a closed one
}

// StoreInit stores the INIT request and its reply with the holder. The reply must not be written to
// the kernel before StoreInit has returned nil.
func (c *Client) StoreInit(init, reply []byte) error {
	c.sentInit, c.sentReply = bytes.Clone(init), bytes.Clone(reply)
	return c.call(request{Op: "init", Init: init, Reply: reply})
}

// KeepRequests gives the holder a memory file (memfd_create) in which the next sidecar finds the
// pending requests. The holder never reads the file. A *RefusedError means that the holder does not
// support request files. On success, the Client owns f.
func (c *Client) KeepRequests(f *os.File) error {
	b, err := line(request{Op: "requests"})
	if err != nil {
		return err
	}
	l := c.current()
	if _, _, err := l.conn.WriteMsgUnix(b, unix.UnixRights(int(f.Fd())), nil); err != nil {
		return fmt.Errorf("holder: requests: %w", err)
	}
	if err := l.response("requests"); err != nil {
		return err
	}
	c.Requests = f
	return nil
}

// Ready tells the holder that the kernel has the INIT reply and that this process is now serving.
// On a Fresh mount, it must be called before the next request is read.
func (c *Client) Ready() error { return c.call(request{Op: "ready"}) }

// Lost tells the holder that the connection can no longer be served, either because a read of FD
// unexpectedly returned ENODEV or because pending requests cannot be recovered. Call Close and then
// Attach to get a new mount. Applications that use the old mount get errors.
func (c *Client) Lost() error { return c.call(request{Op: "lost"}) }

func (c *Client) call(r request) error {
	b, err := line(r)
	if err != nil {
		return err
	}
	l := c.current()
	if _, err := l.conn.Write(b); err != nil {
		return fmt.Errorf("holder: %s: %w", r.Op, err)
	}
	return l.response(r.Op)
}

// response waits for the response to the last request.
func (l *link) response(op string) error {
	select {
	case a := <-l.responses:
		return a.err()
	case <-l.done:
		return fmt.Errorf("holder: %s: connection closed without a response", op)
	case <-time.After(responseTimeout):
		return fmt.Errorf("holder: %s: no response within %v", op, responseTimeout)
	}
}

func (c *Client) current() *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link
}

// Done returns a channel that is closed when the holder is gone or Close is called. The sidecar
// must then either stop serving and exit, or pass the descriptor to the next holder with Offer,
// after which Done returns a new channel.
func (c *Client) Done() <-chan struct{} { return c.current().done }

// Close closes the client and leaves the mount to the next sidecar. No thread may still be reading
// from FD.
func (c *Client) Close() error {
	var err error
	c.close.Do(func() { err = errors.Join(c.current().conn.Close(), c.closeFiles()) })
	return err
}

func (c *Client) closeFiles() error {
	err := unix.Close(c.FD)
	c.namespace.Close()
	if c.Requests != nil {
		err = errors.Join(err, c.Requests.Close())
	}
	return err
}
