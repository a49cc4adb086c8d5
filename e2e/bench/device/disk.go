package device

import (
	"fmt"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const maxTransfer = 1 << 20

// The opcodes of linux/fuse.h that a disk handles.
const (
	opGetattr = 3
	opOpen    = 14
	opRead    = 15
	opWrite   = 16
	opInit    = 26
)

// disk is a FUSE file in memory. go-fuse's server would need a goroutine and a timer for each request.
type disk struct {
	queue[fuse.WriteIn] // a read has the same layout
	fd                  int
	content             []byte
}

// ServeDisk mounts a disk image in memory over the file at path, for a loop device with direct I/O. A flush
// costs nothing, as on a cloud disk without a volatile cache.
func ServeDisk(path string, size int) (err error) {
	d := &disk{}
	d.content, err = unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return fmt.Errorf("allocate %d bytes: %w", size, err)
	}
	_ = unix.Madvise(d.content, unix.MADV_HUGEPAGE) // only saves page faults
	if d.fd, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_NONBLOCK, 0); err != nil {
		return fmt.Errorf("open /dev/fuse: %w", err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=%o,user_id=0,group_id=0,allow_other", d.fd, unix.S_IFREG)
	if err := unix.Mount("bench", path, "fuse", 0, options); err != nil {
		return fmt.Errorf("mount %s: %w", path, err)
	}
	return d.run(d.fd, d.receive, d.complete)
}

func (d *disk) receive(message []byte) {
	var in fuse.WriteIn
	data := message[copy(bytesOf(&in), message):]
	switch in.Opcode {
	case opInit:
		d.reply(in.Unique, 0, bytesOf(&fuse.InitOut{Major: 7, Minor: 31, MaxBackground: 1024, CongestionThreshold: 1024,
			MaxWrite: maxTransfer, MaxPages: uint16(maxTransfer / unix.Getpagesize()),
			Flags: fuse.CAP_ASYNC_READ | fuse.CAP_ASYNC_DIO | fuse.CAP_BIG_WRITES | fuse.CAP_MAX_PAGES}))
	case opGetattr:
		attr := fuse.Attr{Ino: 1, Size: uint64(len(d.content)), Mode: unix.S_IFREG | 0o600, Nlink: 1}
		d.reply(in.Unique, 0, bytesOf(&fuse.AttrOut{AttrValid: 1 << 20, Attr: attr}))
	case opOpen:
		d.reply(in.Unique, 0, bytesOf(&fuse.OpenOut{}))
	case opRead, opWrite:
		copy(d.content[in.Offset:], data)
		d.add(in, int64(in.Size), time.Now())
	default:
		d.reply(in.Unique, unix.ENOSYS, nil)
	}
}

func (d *disk) complete(due []delayed[fuse.WriteIn]) {
	for i := range due {
		if in := &due[i].request; in.Opcode == opRead {
			d.reply(in.Unique, 0, d.content[in.Offset:][:in.Size])
		} else {
			d.reply(in.Unique, 0, bytesOf(&fuse.WriteOut{Size: in.Size}))
		}
	}
}

func (d *disk) reply(unique uint64, errno unix.Errno, body []byte) {
	head := fuse.OutHeader{Unique: unique, Status: -int32(errno)}
	head.Length = uint32(int(unsafe.Sizeof(head)) + len(body))
	_ = send(d.fd, bytesOf(&head), body) // fails for requests that take no reply
}
