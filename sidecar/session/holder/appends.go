package holder

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A buffered write copies its data into a cached page, and raises the file's size only after the
// server has replied. Some kernels zero a page beyond that size when they start its writeback, and
// so erase an append in progress. Their version number does not show this, so the holder provokes
// it on a mount that it never attaches, whose root is a file of one byte.

// These opcodes and notification codes are from linux/fuse.h.
const (
	opWrite     = 16
	notifyStore = 4
)

// writebackStartTimeout limits the start of a writeback, which normally does not block.
const writebackStartTimeout = 2 * time.Second

// needsDirectWrites reports whether sidecars must keep writes out of the page cache.
func (s *Server) needsDirectWrites() bool {
	s.appendsTest.Do(func() {
		erases, err := erasesAppends()
		if s.directWrites = erases || err != nil; err != nil {
			s.cfg.Log.Warn("cannot test whether the kernel's writeback erases appends; assuming that it does", "err", err)
		} else if erases {
			s.cfg.Log.Info("the kernel's writeback can erase appends, so files that are open for writing bypass the page cache")
		}
	})
	return s.directWrites
}

// erasesAppends reports whether the writeback of a mapped page erases a concurrent append.
func erasesAppends() (erases bool, err error) {
	// A child process would flush the file when it executes, and wait for the writeback.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := openFUSE()
	if err != nil {
		return false, err
	}
	p := &appendProbe{connection: fd, file: -1}
	defer p.close()
	tree, err := newTree(typeFUSE, "probe", fd, 0, "rootmode=100000")
	if err != nil {
		return false, err
	}
	defer unix.Close(tree)
	// The timeout ends the test's calls if this process is killed meanwhile. A kernel without that
	// capability is older than the fault.
	offered, err := acceptInit(fd, fuse.CAP_REQUEST_TIMEOUT)
	if err != nil || offered&fuse.CAP_REQUEST_TIMEOUT == 0 {
		return false, err
	}
	return p.run(fmt.Sprint("/proc/self/fd/", tree))
}

// appendProbe is both the application and the server of the test.
type appendProbe struct {
	connection int
	// The goroutine of appendByte sets file and page before its write.
	file  int
	page  []byte
	ended []chan error // one for each goroutine that uses the mount
}

func (p *appendProbe) run(path string) (erases bool, err error) {
	store := struct {
		fuse.NotifyStoreOut
		Data byte
	}{Nodeid: fuse.FUSE_ROOT_ID, Size: 1}
	if err := writeMessage(p.connection, 0, notifyStore, store); err != nil {
		return false, fmt.Errorf("fill the cached page: %w", err)
	}
	mapped := make(chan struct{})
	appended := p.start(func() error { return p.appendByte(path, mapped) })
	if err := p.awaitWrite(appended); err != nil {
		return false, err
	}
	<-mapped
	select {
	case err := <-p.start(func() error { return unix.SyncFileRange(p.file, 0, 0, unix.SYNC_FILE_RANGE_WRITE) }):
		return p.page[1] == 0, os.NewSyscallError("sync_file_range", err)
	case <-time.After(writebackStartTimeout):
		return false, errors.New("timed out waiting for a writeback to start")
	}
}

// start runs call in a goroutine. The channel receives its result, and is then closed.
func (p *appendProbe) start(call func() error) <-chan error {
	ended := make(chan error, 1)
	p.ended = append(p.ended, ended)
	go func() {
		defer close(ended)
		ended <- call()
	}()
	return ended
}

// appendByte changes the file's byte through a mapping, closes mapped, and appends a second byte.
func (p *appendProbe) appendByte(path string, mapped chan<- struct{}) (err error) {
	if p.file, err = unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return os.NewSyscallError("open", err)
	}
	if p.page, err = unix.Mmap(p.file, 0, 2, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
		return os.NewSyscallError("mmap", err)
	}
	// Unlike a store, a system call would not block the Go runtime if the page had to be read.
	if _, err := unix.Getrandom(p.page[:1], 0); err != nil {
		return os.NewSyscallError("getrandom", err)
	}
	close(mapped)
	_, err = unix.Pwrite(p.file, []byte{1}, 1)
	return os.NewSyscallError("pwrite", err)
}

// awaitWrite rejects requests with ENOSYS until it has read a WRITE, which gets no reply.
func (p *appendProbe) awaitWrite(appended <-chan error) error {
	const pollMillis = 10
	in := make([]byte, minReadBuffer)
	for len(appended) == 0 {
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(p.connection), Events: unix.POLLIN}}, pollMillis); n < 1 {
			continue
		}
		if _, err := unix.Read(p.connection, in); err != nil {
			return fmt.Errorf("read a FUSE request: %w", err)
		} else if binary.LittleEndian.Uint32(in[4:]) == opWrite {
			return nil
		}
		// This fails for a request that expects no reply.
		_ = writeMessage(p.connection, binary.LittleEndian.Uint64(in[8:]), -int32(unix.ENOSYS), struct{}{})
	}
	return errors.Join(errors.New("the append did not cause a request"), <-appended)
}

// close ends the connection first, which unblocks all calls on the mount.
func (p *appendProbe) close() {
	unix.Close(p.connection)
	for _, ended := range p.ended {
		<-ended
	}
	if p.page != nil {
		_ = unix.Munmap(p.page) // fails only for an invalid range
	}
	if p.file >= 0 {
		unix.Close(p.file)
	}
}
