// Package process runs sidecars as local processes. The kernel kills them when their supervisor
// dies, and their output goes to a log file and to the console. The caller decides when to start,
// stop and restart a process.
package process

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Command holds the arguments and environment of a sidecar.
type Command struct {
	Args []string // without the binary's name
	Env  []string
}

// Spawner starts processes that the kernel kills when this process dies. PDEATHSIG is tied to the
// thread that started the child, so a single thread starts all children and lives until Close.
type Spawner struct {
	jobs chan func()
	done chan struct{}
}

// NewSpawner starts a Spawner and its thread. The caller must call Close.
func NewSpawner() *Spawner {
	s := &Spawner{jobs: make(chan func()), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		// The thread is never unlocked. It exits with this goroutine, after all its children have
		// exited.
		runtime.LockOSThread()
		for job := range s.jobs {
			job()
		}
	}()
	return s
}

// Close stops the Spawner's thread. All processes that the Spawner started must have exited.
func (s *Spawner) Close() {
	close(s.jobs)
	<-s.done
}

// Process is a running sidecar.
type Process struct {
	cmd  *exec.Cmd
	PID  int
	Done chan struct{} // closed after the process has exited and its output is read
	Err  error         // result of waiting for the process; set before Done is closed
}

// Start starts a binary in its own process group and copies its output to out.
func (s *Spawner) Start(program string, c Command, out *Sink) (*Process, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, c.Args...)
	// Make ps show "remora" even if the binary is /proc/self/exe.
	cmd.Args[0] = "remora"
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = c.Env, "/", w, w
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started := make(chan error, 1)
	s.jobs <- func() { started <- cmd.Start() }
	err = <-started
	w.Close()
	if err != nil {
		r.Close()
		return nil, err
	}
	p := &Process{cmd: cmd, PID: cmd.Process.Pid, Done: make(chan struct{})}
	go func() {
		defer close(p.Done)
		defer r.Close()
		copied := make(chan struct{})
		go func() { defer close(copied); out.copy(r) }()
		p.Err = cmd.Wait()
		// Bound the read, because a child of the sidecar may still hold the pipe open.
		_ = r.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		<-copied
	}()
	return p, nil
}

// Try runs a binary to completion and returns its combined output.
func (s *Spawner) Try(ctx context.Context, program string, args ...string) (out []byte, err error) {
	var b bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = "/", &b, &b, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started := make(chan error, 1)
	s.jobs <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		return nil, err
	}
	err = cmd.Wait()
	return b.Bytes(), err
}

// Kill sends SIGKILL to the process group without waiting for it to exit.
func (p *Process) Kill() { _ = syscall.Kill(-p.PID, syscall.SIGKILL) }

// Terminate sends SIGTERM and waits for the process to exit. After limit, it kills the process
// group and returns true.
func (p *Process) Terminate(limit time.Duration) (killed bool) {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.Done:
		return false
	case <-time.After(limit):
		p.Kill()
		<-p.Done
		return true
	}
}

// Console prints the output of all sidecars. It drops lines rather than block a sidecar on a slow
// terminal.
type Console struct {
	lines chan string
	done  chan struct{}

	mu      sync.Mutex
	dropped int
}

// NewConsole returns a console that writes to w until Close.
func NewConsole(w io.Writer) *Console {
	c := &Console{lines: make(chan string, 1024), done: make(chan struct{})}
	go func() {
		defer close(c.done)
		for line := range c.lines {
			_, _ = io.WriteString(w, line) // keep running if the terminal is closed
			if n := c.takeDropped(); n > 0 {
				fmt.Fprintf(w, "(%d lines dropped from the console; see the log files)\n", n)
			}
		}
	}()
	return c
}

// Print queues a line for printing, or drops and counts it if the queue is full.
func (c *Console) Print(line string) {
	select {
	case c.lines <- line:
	default:
		c.mu.Lock()
		c.dropped++
		c.mu.Unlock()
	}
}

func (c *Console) takeDropped() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.dropped
	c.dropped = 0
	return n
}

// Close prints the queued lines and stops the console.
func (c *Console) Close() {
	close(c.lines)
	<-c.done
}

// Sink copies the output of a pod's sidecars to the pod's log file and to the console.
type Sink struct {
	Path    string // path of the log file
	Prefix  string // prefix for lines on the console
	Console *Console

	mu   sync.Mutex
	last []string // the last lines, for error messages
}

const keptLines = 10

// maxLog is the size above which a log file is rotated to <file>.1 when the next sidecar starts.
const maxLog = 16 << 20

func (s *Sink) copy(r io.Reader) {
	if st, err := os.Stat(s.Path); err == nil && st.Size() > maxLog {
		_ = os.Rename(s.Path, s.Path+".1")
	}
	f, err := os.OpenFile(s.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		s.Console.Print(fmt.Sprintf("%s | (no log file: %v)\n", s.Prefix, err))
	} else {
		defer f.Close()
	}
	lines := bufio.NewReaderSize(r, 64<<10)
	for {
		b, err := lines.ReadSlice('\n') // lines longer than the buffer are split
		if len(b) > 0 {
			line := strings.TrimSuffix(string(b), "\n") + "\n"
			if f != nil {
				_, _ = f.WriteString(line) // a full disk must not stop the sidecar
			}
			s.keep(line)
			s.Console.Print(s.Prefix + " | " + line)
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return
		}
	}
}

func (s *Sink) keep(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = append(s.last, strings.TrimRight(line, "\n"))
	if len(s.last) > keptLines {
		s.last = s.last[1:]
	}
}

// TakeLast returns and clears the most recent output lines.
func (s *Sink) TakeLast() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := slices.Clone(s.last)
	s.last = nil
	return last
}
