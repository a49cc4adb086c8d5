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
)

// asker asks the kernel to write pages back, in a process of its own. Whoever asks waits in the kernel for requests that this process answers,
// and no signal ends that: if this process were killed then, it could not end before somebody answers, and its successor not begin.
type notifier struct {
	command []string // the command line; nil: this process asks
	fd      int      // of the connection

	mu     sync.Mutex
	last   uint64
	waits  map[uint64]chan bool // of the process that runs; get true when the kernel has answered, and are closed when the process has ended
	in     io.WriteCloser       // its standard input; nil: none runs
	idle   *time.Timer
	closed bool

	open sync.WaitGroup // questions
}

// askerIdle is for how long the process stays when nobody asks.
const notifierIdle = 10 * time.Second

// question is a number, and a message for the connection: a fuse_out_header and fuse_notify_inval_inode_out.
const messageBytes = 8 + outHeader + 24

// deaths is how many processes may end before they have answered a question.
const maxAttempts = 3

// errClosed: nobody may ask any more.
var errClosed = errors.New("the FUSE session is stopping")

// ask returns when the kernel has done what msg asks for, when done is closed, or after the limit.
func (a *notifier) send(msg []byte, done <-chan struct{}, limit time.Duration) error {
	late := time.NewTimer(limit)
	defer late.Stop()
	for range maxAttempts {
		wait, err := a.put(msg)
		if err != nil {
			return err
		}
		select {
		case ok := <-wait:
			if ok {
				return nil
			}
		case <-done:
			return nil
		case <-late.C:
			return nil
		}
	}
	return fmt.Errorf("helper %s exited %d times without responding", a.command, maxAttempts)
}

func (a *notifier) put(msg []byte) (<-chan bool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return nil, errClosed
	}
	wait := make(chan bool, 1)
	if a.command == nil {
		a.open.Go(func() { // ends when the kernel has answered
			_, _ = syscall.Write(a.fd, msg) // as in Ask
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
	_, _ = a.in.Write(append(binary.LittleEndian.AppendUint64(nil, a.last), msg...)) // if the process has ended, listen finds out
	return wait, nil
}

// close returns when the kernel has answered all questions. There are no others from now on. Whoever waits for an answer in the kernel cannot be
// killed, and a container with such a process does not end: so this comes before requests are left to a successor, which may be in the next one.
func (a *notifier) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.open.Wait()
}

// start starts the process. It has nothing of this one but the connection: what else it had would stay open, or locked, after our death.
func (a *notifier) start() error {
	fd, err := syscall.Dup(a.fd)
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
	go func() { // ends with the process
		a.listen(out, in, waits)
		_ = c.Wait() // how it ended says nothing more
	}()
	return nil
}

// rest ends the process, unless somebody waits for it.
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

// listen passes answers on, until the process has ended.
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

// Ask is what the process of an asker does: questions come from in, and their numbers go to out when the kernel has done what they ask for. It
// returns when in ends.
func Ask(fd int, in io.Reader, out io.Writer) error {
	var mu sync.Mutex
	for {
		b := make([]byte, messageBytes)
		if _, err := io.ReadFull(in, b); err != nil {
			if err == io.EOF { //nolint:errorlint // as ReadFull says it
				return nil
			}
			return err
		}
		go func() { // ends when the kernel has answered, or with the process
			_, _ = syscall.Write(fd, b[8:]) // ENOENT: the kernel has forgotten the file, and has no pages of it
			mu.Lock()
			defer mu.Unlock()
			_, _ = out.Write(b[:8]) // who does not listen is gone
		}()
	}
}
