package session

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// notifier sends writeback notifications to the kernel from a helper process. The sender of a
// notification blocks uninterruptibly until this process has served the resulting WRITE requests.
// If the sidecar sent notifications itself and was killed meanwhile, it could never exit, and its
// successor could never start.
type notifier struct {
	command []string // command line of the helper; nil sends from this process
	fd      int      // descriptor of the FUSE connection

	mu   sync.Mutex
	last uint64
	// waits holds the pending notifications of the running helper. A channel receives true on
	// completion and is closed if the helper exits.
	waits  map[uint64]chan bool
	in     io.WriteCloser // standard input of the helper; nil if none is running
	idle   *time.Timer
	closed bool

	open sync.WaitGroup // counts pending notifications
}

// notifierIdle is how long an idle helper process keeps running.
const notifierIdle = 10 * time.Second

// messageBytes is the minimum size of a message to the helper: an ID, followed by a fuse_out_header and a
// body of the size of fuse_notify_inval_inode_out.
const messageBytes = 8 + outHeader + 24

// maxAttempts is the number of helper processes that are tried for one notification.
const maxAttempts = 3

// errClosed is returned for notifications after the notifier was closed.
var errClosed = errors.New("the FUSE session is stopping")

// send sends the notification msg and returns when the kernel has processed it, when done is
// closed, or after limit. It reports whether the kernel has processed it.
func (a *notifier) send(msg []byte, done <-chan struct{}, limit time.Duration) (bool, error) {
	late := time.NewTimer(limit)
	defer late.Stop()
	for range maxAttempts {
		wait, err := a.put(msg)
		if err != nil {
			return false, err
		}
		select {
		case ok := <-wait:
			if ok {
				return true, nil
			}
		case <-done:
			return false, nil
		case <-late.C:
			return false, nil
		}
	}
	return false, fmt.Errorf("helper %s exited %d times without responding", a.command, maxAttempts)
}

func (a *notifier) put(msg []byte) (<-chan bool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return nil, errClosed
	}
	wait := make(chan bool, 1)
	if a.command == nil {
		a.open.Go(func() { // ends when the kernel has processed the notification
			_, _ = syscall.Write(a.fd, msg) // errors are ignored, as in Ask
			wait <- true
		})
		return wait, nil
	}
	if a.in == nil {
		if err := a.start(); err != nil {
			return nil, fmt.Errorf("start %s: %w", a.command, err)
		}
	}
	a.last++
	a.waits[a.last] = wait
	a.open.Add(1)
	a.idle.Reset(notifierIdle)
	// If the helper has exited, listen detects that.
	_, _ = a.in.Write(append(binary.LittleEndian.AppendUint64(nil, a.last), msg...))
	return wait, nil
}

// close rejects new notifications and waits for the pending ones. A process that is blocked in a
// notification cannot be killed and keeps its container from stopping. close must therefore run
// before requests are left to a successor, which may run in the next container.
func (a *notifier) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.open.Wait()
}

// start starts the helper process. The helper inherits only the FUSE connection, because any other
// descriptor would stay open or locked after the sidecar dies.
func (a *notifier) start() error {
	fd, err := unix.FcntlInt(uintptr(a.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return err
	}
	connection := os.NewFile(uintptr(fd), "/dev/fuse")
	defer connection.Close()
	c := exec.Command(a.command[0], a.command[1:]...)
	c.Env, c.ExtraFiles = []string{"GOMAXPROCS=1"}, []*os.File{connection}
	in, err := c.StdinPipe()
	if err != nil {
		return err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	waits := map[uint64]chan bool{}
	a.in, a.waits = in, waits
	a.idle = time.AfterFunc(notifierIdle, func() { a.stopIfIdle(in) })
	go func() { // ends when the helper exits
		a.listen(out, in, waits)
		_ = c.Wait() // the exit status is not needed
	}()
	return nil
}

// stopIfIdle stops the helper process unless notifications are pending.
func (a *notifier) stopIfIdle(in io.WriteCloser) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.in != in:
	case len(a.waits) > 0:
		a.idle.Reset(notifierIdle)
	default:
		a.in = nil
		in.Close()
	}
}

// listen delivers the helper's completions to their waiters until the helper exits.
func (a *notifier) listen(out io.Reader, in io.WriteCloser, waits map[uint64]chan bool) {
	b := make([]byte, 8)
	for {
		_, err := io.ReadFull(out, b)
		a.mu.Lock()
		if err != nil {
			if a.in == in {
				a.in = nil
				in.Close()
			}
			for _, w := range waits {
				close(w)
				a.open.Done()
			}
			clear(waits)
			a.mu.Unlock()
			return
		}
		n := binary.LittleEndian.Uint64(b)
		if w := waits[n]; w != nil {
			w <- true
			delete(waits, n)
			a.open.Done()
		}
		a.mu.Unlock()
	}
}

// Ask is the main function of the notifier's helper process. It reads notifications from in, writes
// each one to the FUSE descriptor fd, and writes its ID to out once the kernel has processed it.
// Ask returns at the end of the input.
func Ask(fd int, in io.Reader, out io.Writer) error {
	var mu sync.Mutex
	for {
		b := make([]byte, messageBytes)
		if _, err := io.ReadFull(in, b); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		b = append(b, make([]byte, 8+int(binary.LittleEndian.Uint32(b[8:]))-messageBytes)...)
		if _, err := io.ReadFull(in, b[messageBytes:]); err != nil {
			return err
		}
		go func() { // ends when the kernel returns or the process exits
			_, _ = syscall.Write(fd, b[8:]) // ENOENT means that the kernel has no cached pages of the file
			mu.Lock()
			defer mu.Unlock()
			_, _ = out.Write(b[:8]) // fails only if the sidecar has exited
		}()
	}
}
