package session

import (
	"bytes"
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// capSyncfs is FUSE_HAS_SYNCFS, which go-fuse does not define.
const capSyncfs = 1 << 44

// unstoredFlags returns the capabilities that only the kernel's copy of the INIT reply requests.
// The stored reply, which successors compare with their own, omits them, because an older version
// that does not know them could otherwise not take over.
//
// With ID-mapped mounts (FUSE_ALLOW_IDMAP, Linux 6.12), the kernel does the mapping. It passes the
// caller's mapped IDs only in requests that create an inode; in all others the caller is
// cachefs.Unknown. It accepts the flag only on mounts with default_permissions, which the holder
// always sets.
//
// With FUSE_EXPORT_SUPPORT, the kernel looks up "." and ".." to open a file handle whose inode it
// has dropped from its cache. Inode numbers are never reused, so a handle needs no generation.
func (s *Session) unstoredFlags() uint64 {
	const always = fuse.CAP_ALLOW_IDMAP | fuse.CAP_EXPORT_SUPPORT
	if s.cfg.Syncfs {
		return always | capSyncfs
	}
	return always
}

// withOffered returns an INIT reply that also requests those of the flags that the kernel offers.
func withOffered(init, reply []byte, flags uint64) []byte {
	le := binary.LittleEndian
	reply = bytes.Clone(reply)
	// These are the offsets of flags and flags2 in fuse_init_in and fuse_init_out.
	for word, at := range []struct{ offered, asked int }{{inHeaderSize + 12, outHeader + 12}, {inHeaderSize + 16, outHeader + 32}} {
		if len(init) >= at.offered+4 && len(reply) >= at.asked+4 {
			le.PutUint32(reply[at.asked:], le.Uint32(reply[at.asked:])|le.Uint32(init[at.offered:])&uint32(flags>>(32*word)))
		}
	}
	return reply
}
