package session

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Stub implements holder.Stub. A session with Config.Raw takes the connection over as from a predecessor.
func Stub(fd int) (init, reply []byte, stop func(), err error) {
	s := newSession(Config{FD: fd, Raw: true, Logger: slog.New(slog.DiscardHandler)}, nil)
	if _, reply, err = s.readInit(); err != nil {
		return nil, nil, nil, err
	} else if err := s.replyToInit(reply); err != nil {
		return nil, nil, nil, err
	}
	requests, err := openPollable(fd)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("prepare the FUSE descriptor: %w", err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.serveEmptyDisk(requests)
	}()
	return s.init, reply, func() { // none of these calls fails on an open descriptor
		_ = requests.SetReadDeadline(time.Now())
		<-done
		_, _ = requests.Close(), unix.SetNonblock(fd, false)
	}, nil
}

// openPollable returns a duplicate of fd whose reads can be interrupted. It also makes fd nonblocking.
func openPollable(fd int) (*os.File, error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, err
	}
	duplicate, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	return os.NewFile(uintptr(duplicate), "/dev/fuse"), err
}

// serveEmptyDisk returns when the connection has ended, or a read has timed out.
func (s *Session) serveEmptyDisk(requests *os.File) {
	server := fuse.NewProtocolServer(fixedRawTree(0), &s.opts)
	in := make([]byte, slotSize)
	server.HandleRequest([][]byte{s.init}, [][]byte{make([]byte, smallReply)}) // replay INIT, as newWorker does
	for {
		n, err := requests.Read(in)
		if errors.Is(err, syscall.ENOENT) || err == nil && opcode(in) == opInterrupt {
			continue
		} else if err != nil {
			return
		}
		w := worker{out: make([]byte, smallReply+replyBytes(in[:n]))}
		n, status := server.HandleRequest([][]byte{in[:n]}, [][]byte{w.out})
		if !status.Ok() {
			n = w.replyStatus(binary.LittleEndian.Uint64(in[8:]), status)
		}
		if n > 0 && s.write(w.out[:n]) != nil {
			return
		}
	}
}
