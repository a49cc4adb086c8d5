package session

import (
	"bytes"
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// withIDMap returns the INIT reply for the kernel, with ID-mapped mounts enabled (FUSE_ALLOW_IDMAP,
// Linux 6.12) if the kernel offers them. The kernel does the mapping. It passes the caller's mapped
// IDs only in requests that create an inode; in all others the caller is cachefs.Unknown. The
// kernel accepts the flag only on mounts with default_permissions, which the holder always sets.
//
// The stored reply, which successors compare with their own, omits the flag. The sidecar behaves
// the same with and without it, and an older version that does not know the flag could otherwise
// not take over.
func withIDMap(init, reply []byte) []byte {
	// offered and asked are the offsets of flags2 in fuse_init_in and fuse_init_out.
	const offered, asked, idmap = inHeaderSize + 16, outHeader + 32, fuse.CAP_ALLOW_IDMAP >> 32
	le := binary.LittleEndian
	if len(init) < offered+4 || len(reply) < asked+4 || le.Uint32(init[offered:])&idmap == 0 {
		return reply
	}
	reply = bytes.Clone(reply)
	le.PutUint32(reply[asked:], le.Uint32(reply[asked:])|idmap)
	return reply
}
