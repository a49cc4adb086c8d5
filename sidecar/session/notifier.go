package session

import (
	"cmp"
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

// notifier sends the notifications of one connection that may block.
type notifier struct {
	helper *Helper // nil sends from this process
	fd     int     // descriptor of the FUSE connection

	mu     sync.Mutex
	closed bool

	open sync.WaitGroup // counts pending notifications
}

// Helper sends writeback notifications to the kernel from another process. The sender of a
// notification blocks uninterruptibly until this process has served the resulting WRITE requests.
// If the sidecar sent notifications itself and was killed meanwhile, it could never exit, and its
// successor could never start.
//
// All sessions share one Helper, because its process takes several MiB. It runs only while it is needed.
type Helper struct {
	command []string

	mu    sync.Mutex
	last  uint64
	waits map[uint64]pending // of the running process
	in    *os.File           // its standard input, a unix socket; nil if none is running
	idle  *time.Timer
}

// pending is a notification that the helper has not completed.
type pending struct {
	done chan bool // receives true on completion, and is closed if the helper exits
	open *sync.WaitGroup
}

// NewHelper returns a Helper whose command calls Ask. It returns nil if command is nil.
func NewHelper(command []string) *Helper {
	if command == nil {
		return nil
	}
	return &Helper{command: command}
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
	return false, fmt.Errorf("helper %s exited %d times without responding", a.helper.command, maxAttempts)
}

func (a *notifier) put(msg []byte) (<-chan bool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return nil, errClosed
	}
	wait := make(chan bool, 1)
	if a.helper == nil {
		a.open.Go(func() { // ends when the kernel has processed the notification
			_, _ = syscall.Write(a.fd, msg) // errors are ignored, as in Ask
			wait <- true
		})
		return wait, nil
	}
	return wait, a.helper.put(a.fd, msg, pending{wait, &a.open})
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

// put passes a notification to the helper process, together with the descriptor of its connection.
func (a *Helper) put(fd int, msg []byte, p pending) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.in == nil {
		if err := a.start(); err != nil {
			return fmt.Errorf("start %s: %w", a.command, err)
		}
	}
	a.last++
	a.waits[a.last] = p
	p.open.Add(1)
	a.idle.Reset(notifierIdle)
	msg = append(binary.LittleEndian.AppendUint64(nil, a.last), msg...)
	err := error(syscall.EINTR)
	for errors.Is(err, syscall.EINTR) {
		err = unix.Sendmsg(int(a.in.Fd()), msg, unix.UnixRights(fd), nil, unix.MSG_NOSIGNAL)
	}
	if err != nil { // the helper exits at the end of its input, and listen then ends the wait
		a.in.Close()
		a.in = nil
	}
	return nil
}

// start starts the helper process. The helper inherits no descriptor, because that would stay open or
// locked after the sidecar dies.
func (a *Helper) start() error {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	in, stdin := os.NewFile(uintptr(pair[0]), "helper"), os.NewFile(uintptr(pair[1]), "stdin")
	defer stdin.Close()
	c := exec.Command(a.command[0], a.command[1:]...)
	c.Env, c.Stdin = []string{"GOMAXPROCS=1"}, stdin
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return errors.Join(err, in.Close())
	}
	waits := map[uint64]pending{}
	a.in, a.waits = in, waits
	a.idle = time.AfterFunc(notifierIdle, func() { a.stopIfIdle(in) })
	go func() { // ends when the helper exits
		a.listen(out, in, waits)
		_ = c.Wait() // the exit status is not needed
	}()
	return nil
}

// stopIfIdle stops the helper process unless notifications are pending.
func (a *Helper) stopIfIdle(in *os.File) {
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
func (a *Helper) listen(out io.Reader, in *os.File, waits map[uint64]pending) {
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
				close(w.done)
				w.open.Done()
			}
			clear(waits)
			a.mu.Unlock()
			return
		}
		n := binary.LittleEndian.Uint64(b)
		if w, ok := waits[n]; ok {
			w.done <- true
			delete(waits, n)
			w.open.Done()
		}
		a.mu.Unlock()
	}
}

// Ask is the main function of a Helper's process. It reads notifications from the unix socket in, writes
// each one to the FUSE descriptor that comes with it, and writes its ID to out once the kernel has processed
// it. Ask returns at the end of the input.
func Ask(in *os.File, out io.Writer) error {
	var mu sync.Mutex
	for {
		b, fd, err := receiveNotification(in)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		go func() { // ends when the kernel returns or the process exits
			_, _ = syscall.Write(fd, b[8:]) // ENOENT means that the kernel has no cached pages of the file
			_ = syscall.Close(fd)           // the sidecar has its own descriptor
			mu.Lock()
			defer mu.Unlock()
			_, _ = out.Write(b[:8]) // fails only if the sidecar has exited
		}()
	}
}

// receiveNotification returns a message of Helper.put and its descriptor.
func receiveNotification(in *os.File) (b []byte, fd int, err error) {
	b, oob := make([]byte, messageBytes), make([]byte, unix.CmsgSpace(4))
	var n, oobBytes int
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		n, oobBytes, _, _, err = unix.Recvmsg(int(in.Fd()), b, oob, 0)
	}
	if err != nil || n == 0 {
		return nil, 0, cmp.Or(err, io.EOF)
	}
	var fds []int
	if control, _ := unix.ParseSocketControlMessage(oob[:oobBytes]); len(control) == 1 {
		fds, _ = unix.ParseUnixRights(&control[0]) // an error leaves fds empty
	}
	if len(fds) != 1 {
		return nil, 0, errors.New("a notification arrived without the descriptor of its FUSE connection")
	}
	if _, err = io.ReadFull(in, b[n:]); err == nil {
		b = append(b, make([]byte, 8+int(binary.LittleEndian.Uint32(b[8:]))-messageBytes)...)
		_, err = io.ReadFull(in, b[messageBytes:])
	}
	return b, fds[0], err
}
