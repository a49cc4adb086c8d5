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

// Where the limits of a connection are in the reply to INIT (fuse_init_out).
const (
	replyMaxWrite = outHeader + 20 // u32
	replyMaxPages = outHeader + 28 // u16
	replyTimeout  = outHeader + 40 // u16, seconds
	replySize     = outHeader + 64
)

// longestTimeout is what we ask for where the node's kernel would end a connection whose request is not answered in time: 18 hours. While no
// sidecar serves, or a majority is away, requests wait; whoever holds the mount decides for how long.
const maxTimeoutSeconds = 1<<16 - 1

// limit reads one of the node's limits for FUSE; 0 where there is none.
func (s *Session) limit(name string) int {
	dir := s.cfg.Limits
	if dir == "" {
		dir = "/proc/sys/fs/fuse"
	}
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return 0 // before Linux 6.15
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 0
	}
	return n
}

// outlast sees to it that the kernel does not end the connection because a request waits.
func (s *Session) avoidRequestTimeout() {
	if most := s.limit("max_request_timeout"); most > 0 {
		s.cfg.Logger.Warn("the node's FUSE request timeout will abort this mount if the sidecar or quorum is unavailable "+
			"for that long; fix: sysctl fs.fuse.max_request_timeout=0 on the node, then restart the pod",
			"volume", s.cfg.Volume, "seconds", most)
	}
	// Asked for only where it is needed: an older version of the program does not take such a connection over.
	if s.limit("default_request_timeout") > 0 {
		s.opts.ExtraCapabilities |= fuse.CAP_REQUEST_TIMEOUT
	}
}

// setTimeout fills in what go-fuse leaves open.
func setTimeout(reply []byte) {
	if len(reply) >= replySize && replyFlags(reply)&fuse.CAP_REQUEST_TIMEOUT != 0 {
		binary.LittleEndian.PutUint16(reply[replyTimeout:], maxTimeoutSeconds)
	}
}

// canServe tells whether a connection that was answered with reply can be served by who would have answered own. Limits may differ: they
// are the node's, as they were when the mount was made (fs.fuse.max_pages_limit), and hold for the connection's life.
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
