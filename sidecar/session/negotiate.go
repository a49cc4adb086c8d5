package session

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// negotiate replies to the kernel's INIT request. It stores the exchange with the holder first,
// because a successor could not determine whether the kernel received the reply.
func (s *Session) negotiate() (*worker, error) {
	w, reply, err := s.readInit()
	if err != nil {
		return nil, err
	}
	s.flags = replyFlags(reply)
	s.checkFlags()
	s.keepRequests()
	if err := s.cfg.Connection.StoreInit(s.init, reply); err != nil {
		return nil, fmt.Errorf("store FUSE INIT with the holder: %w", err)
	}
	if fs := s.fileSystem(nil); fs != nil {
		fs.AskKernel(s.known)
	}
	if err := s.replyToInit(reply); err != nil {
		return nil, err
	}
	return w, s.cfg.Connection.Ready()
}

// readInit reads the INIT request, and returns the first worker and the reply to store.
func (s *Session) readInit() (*worker, []byte, error) {
	buf, err := newBuffer(slotSize)
	if err != nil {
		return nil, nil, err
	}
	defer freeBuffer(buf)
	n, err := s.read(buf)
	if err != nil {
		return nil, nil, fmt.Errorf("read FUSE INIT: %w", err)
	}
	if binary.LittleEndian.Uint32(buf[4:]) != opInit {
		return nil, nil, fmt.Errorf("first FUSE request has opcode %d, want INIT", binary.LittleEndian.Uint32(buf[4:]))
	}
	s.init = bytes.Clone(buf[:n])
	s.avoidRequestTimeout()
	w, reply, err := s.newWorker()
	if err != nil {
		return nil, nil, err
	}
	setTimeout(reply)
	return w, reply, nil
}

func (s *Session) replyToInit(reply []byte) error {
	if err := s.write(withMaxBackground(withOffered(s.init, reply, s.unstoredFlags()))); err != nil {
		return fmt.Errorf("reply to FUSE INIT: %w", err)
	}
	return nil
}

// takeOver continues serving the connection of a previous process. That process may have been an
// older version that negotiated fewer capabilities, in which case this session uses only those.
func (s *Session) takeOver() (*worker, error) {
	s.flags = replyFlags(s.cfg.Reply)
	s.opts.DisabledCapabilities = ^s.flags
	s.opts.ExtraCapabilities |= s.flags & (fuse.CAP_REQUEST_TIMEOUT | fuse.CAP_ASYNC_DIO)
	s.bufferedReads.unknown = true
	w, reply, err := s.newWorker()
	if err != nil {
		return nil, err
	}
	if !canServe(s.cfg.Reply, reply) {
		return nil, ErrOtherFlags
	}
	if s.requests.resends = s.flags&fuse.CAP_HAS_RESEND != 0; s.cfg.Requests == nil &&
		(s.cfg.Raw || s.requests.resends && s.cfg.PipelineWrites) {
		s.keepRequests() // neither a stub nor a local mount leaves anything behind
	} else if !s.requests.resends || s.forwards() && s.cfg.Requests != nil {
		s.leftover, err = s.requests.adopt(s.cfg.Requests, s.awaited)
	}
	if err == nil && s.requests.resends {
		err = s.notify(notifyResend, nil)
	}
	if err == nil && s.forwards() {
		err = s.resumeWrites()
	}
	if err != nil {
		return nil, fmt.Errorf("recover pending FUSE requests: %w", err)
	}
	if fs := s.fileSystem(nil); fs != nil {
		fs.TookOver(s.known)
	}
	s.tookOver = time.Now()
	if !s.cfg.Raw {
		s.cfg.Logger.Info("took over the FUSE connection of the previous sidecar", "volume", s.cfg.Volume)
	}
	return w, s.cfg.Connection.Ready()
}

// keepRequests sets up a request file that the holder keeps, if the kernel cannot resend requests or the
// mount has write-behind.
func (s *Session) keepRequests() {
	if s.requests.resends = s.flags&fuse.CAP_HAS_RESEND != 0; s.requests.resends && s.remote == nil && !s.cfg.PipelineWrites {
		return
	}
	f, err := newRequestsFile()
	if err == nil {
		err = s.cfg.Connection.KeepRequests(f)
	}
	if err != nil && s.requests.resends {
		s.cfg.Logger.Warn("write-behind is off, because the mount holder does not store writes", "volume", s.cfg.Volume, "err", err)
		return
	} else if err != nil {
		s.cfg.Logger.Warn("a sidecar crash will remount the volume and break open files, because the kernel cannot "+
			"resend FUSE requests (before Linux 6.9) and the mount holder does not store them; "+
			"upgrade the holder (remora node, remora dev)", "volume", s.cfg.Volume, "err", err)
		return
	}
	s.requests.file = f
}
