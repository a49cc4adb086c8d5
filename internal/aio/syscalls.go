package aio

import (
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// control is struct iocb of linux/aio_abi.h, on a little-endian machine.
type control struct {
	data   uint64
	_      [2]uint32 // key and flags
	opcode uint16
	_      int16 // priority
	fd     uint32
	buffer uint64
	length uint64
	offset int64
	_      [2]uint64 // reserved, and the eventfd
}

const opWrite = 1 // IOCB_CMD_PWRITE

// event is struct io_event.
type event struct {
	data   uint64
	_      uint64
	result int64 // bytes written, or a negated errno
	_      int64
}

func setup(events int) (context uintptr, _ error) {
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, uintptr(events), uintptr(unsafe.Pointer(&context)), 0); errno != 0 {
		return 0, os.NewSyscallError("io_setup", errno)
	}
	return context, nil
}

func destroy(context uintptr) { _, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, context, 0, 0) }

// submit starts a write, whose event will have the given number. The caller keeps data reachable.
func submit(context, fd uintptr, number uint64, data []byte, off int64) error {
	c := &control{data: number, opcode: opWrite, fd: uint32(fd), length: uint64(len(data)), offset: off}
	var pins runtime.Pinner // keeps both off the stack, which may move
	defer pins.Unpin()
	pins.Pin(c)
	pins.Pin(&data[0])
	c.buffer = uint64(uintptr(unsafe.Pointer(&data[0])))
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, context, 1, uintptr(unsafe.Pointer(&c))); errno != 0 {
		return os.NewSyscallError("io_submit", errno)
	}
	return nil
}

// getEvents waits for at least one event, and returns how many it has stored.
func getEvents(context uintptr, events []event) (int, error) {
	for {
		n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, context, 1, uintptr(len(events)),
			uintptr(unsafe.Pointer(&events[0])), 0, 0)
		switch errno {
		case 0:
			return int(n), nil
		case unix.EINTR:
		default:
			return 0, os.NewSyscallError("io_getevents", errno)
		}
	}
}
