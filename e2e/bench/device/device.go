// Package device emulates disks and networks that take time, so that a small machine can measure waits
// instead of its CPUs. Each device is a process with one event loop, which should have real-time priority.
package device

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Speed describes a device. The zero Speed delays nothing.
type Speed struct {
	Latency        time.Duration
	BytesPerSecond int64
}

// Send changes the speed of the device that has w as its standard input.
func (s Speed) Send(w io.Writer) error { return binary.Write(w, binary.NativeEndian, s) }

// queue delays requests. Their transfers take turns, and their latencies overlap.
type queue[R any] struct {
	speed   Speed
	idleAt  time.Time
	pending []delayed[R]
}

type delayed[R any] struct {
	request R
	due     time.Time
}

func (q *queue[R]) add(request R, bytes int64, now time.Time) {
	if q.idleAt.Before(now) {
		q.idleAt = now
	}
	if q.speed.BytesPerSecond > 0 {
		q.idleAt = q.idleAt.Add(time.Duration(bytes * int64(time.Second) / q.speed.BytesPerSecond))
	}
	q.pending = append(q.pending, delayed[R]{request, q.idleAt.Add(q.speed.Latency)})
}

// takeDue removes the requests that are due sooner than a sleep could end.
func (q *queue[R]) takeDue(now time.Time) []delayed[R] {
	n := 0
	for n < len(q.pending) && q.pending[n].due.Sub(now) < 20*time.Microsecond {
		n++
	}
	due := q.pending[:n]
	q.pending = q.pending[n:]
	return due
}

// run passes each message from fd to receive, and the requests that are due to complete. It reports on standard
// output that the device is ready, and returns when standard input is closed.
func (q *queue[R]) run(fd int, receive func([]byte), complete func([]delayed[R])) error {
	if _, err := os.Stdout.WriteString("\n"); err != nil {
		return err
	}
	message := make([]byte, maxTransfer+4096)
	polled := [2]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}, {Events: unix.POLLIN}}
	for {
		if due := q.takeDue(time.Now()); len(due) > 0 {
			complete(due)
		}
		wait := unix.Timespec{Sec: 1}
		if len(q.pending) > 0 {
			wait = unix.NsecToTimespec(int64(max(time.Until(q.pending[0].due), 0)))
		}
		// Raw system calls keep the runtime's monitor thread asleep.
		_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&polled)), 2, uintptr(unsafe.Pointer(&wait)), 0, 0, 0)
		switch {
		case errno != 0:
		case polled[1].Revents != 0:
			if err := binary.Read(os.Stdin, binary.NativeEndian, &q.speed); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
		case polled[0].Revents != 0:
			n, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&message[0])), uintptr(len(message)))
			if errno == 0 {
				receive(message[:n])
			} else if errno == unix.ENODEV {
				return nil // the disk was unmounted
			}
		}
	}
}

// send writes one message in two parts.
func send(fd int, head, body []byte) error {
	parts := [2]unix.Iovec{{Base: unsafe.SliceData(head)}, {Base: unsafe.SliceData(body)}}
	parts[0].SetLen(len(head))
	parts[1].SetLen(len(body))
	if _, _, errno := unix.RawSyscall(unix.SYS_WRITEV, uintptr(fd), uintptr(unsafe.Pointer(&parts)), 2); errno != 0 {
		return errno
	}
	return nil
}

// bytesOf returns the memory of a kernel structure.
func bytesOf[T any](v *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v)) }
