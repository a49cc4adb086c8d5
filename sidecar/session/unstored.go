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
func (s *Session) unstoredFlags() uint64 {
	if s.cfg.Syncfs {
		return fuse.CAP_ALLOW_IDMAP | capSyncfs
	}
	return fuse.CAP_ALLOW_IDMAP
}

// withOffered returns an INIT reply that also requests those of the flags that the kernel offers.
// They must all be in flags2.
func withOffered(init, reply []byte, flags uint64) []byte {
	// offered and asked are the offsets of flags2 in fuse_init_in and fuse_init_out.
	const offered, asked = inHeaderSize + 16, outHeader + 32
	if len(init) < offered+4 || len(reply) < asked+4 {
		return reply
	}
	le := binary.LittleEndian
	reply = bytes.Clone(reply)
	le.PutUint32(reply[asked:], le.Uint32(reply[asked:])|le.Uint32(init[offered:])&uint32(flags>>32))
	return reply
}
