package session

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// These are the offsets of the connection's limits in the INIT reply (fuse_init_out).
const (
	replyMaxBackground = outHeader + 16 // u16
	replyCongestion    = outHeader + 18 // u16
	replyMaxWrite      = outHeader + 20 // u32
	replyMaxPages      = outHeader + 28 // u16
	replyTimeout       = outHeader + 40 // u16, seconds
	replySize          = outHeader + 64
)

// maxTimeoutSeconds is the longest FUSE request timeout, about 18 hours. It is requested if the
// node has a default timeout, after which the kernel would abort the connection. Requests must be
// able to wait while the sidecar or quorum is unavailable, and the holder decides for how long.
const maxTimeoutSeconds = 1<<16 - 1

// maxBackground limits the kernel's asynchronous requests: buffered reads, writeback, and all I/O of
// a loop device. Reads that wait for the bucket count toward it, and at the limit, buffered reads of
// local data wait too. storedBackground is the value in the stored INIT reply, which an older
// version must find equal to its own in order to take over.
const (
	maxBackground    = 512
	storedBackground = 64
)

// withMaxBackground returns the INIT reply for the kernel, with maxBackground as its limit. The
// kernel stops reading ahead at three quarters of the limit.
func withMaxBackground(reply []byte) []byte {
	if len(reply) < replyMaxWrite {
		return reply
	}
	reply = bytes.Clone(reply)
	binary.LittleEndian.PutUint16(reply[replyMaxBackground:], maxBackground)
	binary.LittleEndian.PutUint16(reply[replyCongestion:], maxBackground*3/4)
	return reply
}

// limit reads one of the node's fs.fuse sysctls. It returns 0 if the sysctl does not exist.
func (s *Session) limit(name string) int {
	dir := s.cfg.Limits
	if dir == "" {
		dir = "/proc/sys/fs/fuse"
	}
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return 0 // the timeout sysctls were added in Linux 6.15
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 0
	}
	return n
}

// avoidRequestTimeout keeps the kernel from aborting the connection because of a slow request, and
// logs a warning if the node's settings make that impossible.
func (s *Session) avoidRequestTimeout() {
	if most := s.limit("max_request_timeout"); most > 0 {
		s.cfg.Logger.Warn("the node's FUSE request timeout will abort this mount if the sidecar or quorum is unavailable "+
			"for that long; fix: sysctl fs.fuse.max_request_timeout=0 on the node, then restart the pod",
			"volume", s.cfg.Volume, "seconds", most)
	}
	// Request the capability only if necessary, because older versions cannot take over a
	// connection that has it.
	if s.limit("default_request_timeout") > 0 {
		s.opts.ExtraCapabilities |= fuse.CAP_REQUEST_TIMEOUT
	}
}

// setTimeout sets the request timeout in an INIT reply, which go-fuse leaves unset.
func setTimeout(reply []byte) {
	if len(reply) >= replySize && replyFlags(reply)&fuse.CAP_REQUEST_TIMEOUT != 0 {
		binary.LittleEndian.PutUint16(reply[replyTimeout:], maxTimeoutSeconds)
	}
}

// canServe reports whether a process whose INIT reply would be own can serve a connection that was
// negotiated with reply. The limits may differ: they reflect the node's settings at mount time
// (fs.fuse.max_pages_limit) and last for the life of the connection.
func canServe(reply, own []byte) bool {
	if len(reply) != replySize || len(own) != replySize || binary.LittleEndian.Uint32(reply[replyMaxWrite:]) > maxRequest {
		return bytes.Equal(reply, own)
	}
	but := func(reply []byte) []byte {
		b := bytes.Clone(reply)
		binary.LittleEndian.PutUint32(b[replyMaxWrite:], 0)
		binary.LittleEndian.PutUint16(b[replyMaxPages:], 0)
		binary.LittleEndian.PutUint16(b[replyTimeout:], 0)
		return b
	}
	return bytes.Equal(but(reply), but(own))
}
