package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// tracer uses ptrace(2) to stop a sidecar at every system call and observe its FUSE requests and
// responses.
type tracer struct {
	pid      int
	fuse     uint64            // the sidecar's descriptor for /dev/fuse
	calls    map[int]sysCall   // current system call, by thread ID
	opcode   map[uint64]uint32 // FUSE opcode, by the request's unique ID
	stopping map[int]bool      // threads that were interrupted but have not stopped yet
	attached chan struct{}     // closed once stopping is empty
}

// sysCall mirrors struct ptrace_syscall_info at the entry of a system call.
type sysCall struct {
	op     uint8 // 1 at entry, 2 at exit
	_      [3]uint8
	_      uint32
	_, _   uint64
	nr     uint64 // system call number at entry, return value at exit
	args   [6]uint64
	unused [2]uint64
}

// killBeforeResponse is a worker with the arguments PID OPCODE. It kills the sidecar just before
// the sidecar writes a successful response to a request with that opcode, so the kernel never
// receives the response.
func killBeforeResponse(args []string) error {
	pid, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	opcode, err := strconv.ParseUint(args[1], 10, 32)
	if err != nil {
		return err
	}
	runtime.LockOSThread() // all ptrace calls must come from one thread
	t := &tracer{pid: pid, calls: map[int]sysCall{}, opcode: map[uint64]uint32{}, stopping: map[int]bool{}, attached: make(chan struct{})}
	if err := errors.Join(t.findFuse(), t.attach()); err != nil {
		return err
	}
	paused := make(chan error, 1)
	// Pause in a goroutine, because the loop below must keep resuming the sidecar.
	go func() {
		<-t.attached
		paused <- pauseAt("attached")
	}()
	for {
		tid, respondedOpcode, err := t.next()
		if err != nil {
			return err
		}
		if respondedOpcode == uint32(opcode) {
			return errors.Join(unix.Kill(pid, unix.SIGKILL), <-paused)
		}
		if err := t.resume(tid, 0); err != nil {
			return err
		}
	}
}

func (t *tracer) findFuse() error {
	links, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", t.pid))
	if err != nil {
		return err
	}
	for _, l := range links {
		if to, err := os.Readlink(l); err == nil && to == "/dev/fuse" {
			t.fuse, err = strconv.ParseUint(filepath.Base(l), 10, 64)
			return err
		}
	}
	return fmt.Errorf("process %d has no /dev/fuse", t.pid)
}

func ptrace(request, tid int, addr, data uintptr) error {
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, uintptr(request), uintptr(tid), addr, data, 0, 0); errno != 0 {
		return fmt.Errorf("ptrace %#x of thread %d: %w", request, tid, errno)
	}
	return nil
}

// attach seizes all existing threads of the sidecar. The kernel attaches new threads automatically.
func (t *tracer) attach() error {
	seized := map[int]bool{}
	for again := true; again; {
		again = false
		tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", t.pid))
		if err != nil {
			return err
		}
		for _, task := range tasks {
			tid, err := strconv.Atoi(task.Name())
			if err != nil {
				return err
			}
			if seized[tid] {
				continue
			}
			seized[tid], again = true, true
			err = ptrace(unix.PTRACE_SEIZE, tid, 0, unix.PTRACE_O_TRACESYSGOOD|unix.PTRACE_O_TRACECLONE)
			if errors.Is(err, unix.EPERM) || errors.Is(err, unix.ESRCH) {
				continue // the thread is already traced or has exited
			}
			if err == nil {
				err = ptrace(unix.PTRACE_INTERRUPT, tid, 0, 0)
			}
			if err != nil {
				return err
			}
			t.stopping[tid] = true
		}
	}
	return nil
}

// stopped records that a thread has stopped for the first time or has exited. Until then, the
// thread could return from an untraced read with the very request that the test waits for.
func (t *tracer) stopped(tid int) {
	if !t.stopping[tid] {
		return
	}
	delete(t.stopping, tid)
	if len(t.stopping) == 0 {
		close(t.attached)
	}
}

// resume lets a thread run until its next system call entry or exit.
func (t *tracer) resume(tid int, signal unix.Signal) error {
	err := ptrace(unix.PTRACE_SYSCALL, tid, 0, uintptr(signal))
	if errors.Is(err, unix.ESRCH) {
		err = nil // the thread has exited
	}
	return err
}

// next waits until a thread stops at a system call. If the thread is about to write a successful
// FUSE response, next returns the request's opcode, and otherwise 0.
func (t *tracer) next() (tid int, respondedOpcode uint32, err error) {
	for {
		var ws unix.WaitStatus
		tid, err := unix.Wait4(-1, &ws, unix.WALL, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return 0, 0, fmt.Errorf("the sidecar exited before the expected response: %w", err)
		}
		if !ws.Stopped() {
			t.stopped(tid)
			continue
		}
		if ws.StopSignal() == unix.SIGTRAP|0x80 {
			respondedOpcode, err := t.at(tid)
			return tid, respondedOpcode, err
		}
		signal := ws.StopSignal()
		if uint32(ws)>>16 != 0 { // a ptrace event rather than a signal
			signal = 0
			t.stopped(tid)
		}
		if err := t.resume(tid, signal); err != nil {
			return 0, 0, err
		}
	}
}

// at inspects the system call that a thread is entering or leaving. It records the opcode of each
// FUSE request, and returns that opcode when the thread is about to write a successful response.
func (t *tracer) at(tid int) (respondedOpcode uint32, err error) {
	var c sysCall
	if err := ptrace(unix.PTRACE_GET_SYSCALL_INFO, tid, unsafe.Sizeof(c), uintptr(unsafe.Pointer(&c))); err != nil {
		return 0, err
	}
	const entry, exit = 1, 2
	le := binary.LittleEndian
	switch {
	case c.op == entry:
		t.calls[tid] = c
		if c.nr == unix.SYS_WRITE && c.args[0] == t.fuse && c.args[2] >= 16 {
			h, err := t.memory(c.args[1]) // struct fuse_out_header
			if err != nil || le.Uint32(h[4:]) != 0 {
				return 0, err
			}
			return t.opcode[le.Uint64(h[8:])&^(1<<63)], nil
		}
	case c.op == exit:
		was := t.calls[tid]
		if was.nr == unix.SYS_READ && was.args[0] == t.fuse && int64(c.nr) >= 40 {
			h, err := t.memory(was.args[1]) // struct fuse_in_header
			if err != nil {
				return 0, err
			}
			t.opcode[le.Uint64(h[8:])&^(1<<63)] = le.Uint32(h[4:])
		}
	}
	return 0, nil
}

// memory reads 16 bytes from the traced process's memory.
func (t *tracer) memory(at uint64) (b [16]byte, err error) {
	local := []unix.Iovec{{Base: &b[0]}}
	local[0].SetLen(len(b))
	n, err := unix.ProcessVMReadv(t.pid, local, []unix.RemoteIovec{{Base: uintptr(at), Len: len(b)}}, 0)
	if err == nil && n != len(b) {
		err = fmt.Errorf("%d bytes of %d", n, len(b))
	}
	return b, err
}
