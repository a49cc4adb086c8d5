// Package meta defines the keys and values of a volume's replicated metadata. FORMAT.md specifies
// the encoding, and golden files test it. Keys sort so that the entries of one kind for an inode or
// directory can be read in a single scan. Keys from 0xf0 upward are local to a replica and belong
// to package store.
//
// A chunk is a 1 MiB range of a file, and a blob is the stored data of a chunk. A cookie is an
// entry's stable position in a directory listing. An orphan is an inode whose removal or truncation
// is not finished.
package meta

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
)

// Ino is an inode number. Inode numbers are never reused, and the root directory is 1.
type Ino uint64

// Root is the inode of the volume's root directory.
const Root Ino = 1

// Key prefixes, each with the rest of its key and its value. The values are stored on disk and must
// never be reused.
const (
	prefixInode  = 0x01 // (ino, 0) -> Inode; (ino, 1) -> inline data or symlink target
	prefixDirent = 0x02 // (parent, name) -> Dirent
	prefixCookie = 0x03 // (parent, cookie) -> CookieEntry
	prefixChunk  = 0x04 // (ino, chunk index) -> Chunk
	prefixOrphan = 0x06 // (ino) -> OrphanKind
	prefixXattr  = 0x07 // (ino, name) -> value of the extended attribute
	prefixSystem = 0x08 // (0) -> Counters
	prefixSalt   = 0x09 // (incarnation) -> epoch and encryption salt
	// LocalPrefix is the first prefix of the replica-local keys, which never appear in a record.
	LocalPrefix = 0xf0
)

func inoKey(prefix byte, ino Ino, extra int) []byte {
	b := make([]byte, 9, 9+extra)
	b[0] = prefix
	binary.BigEndian.PutUint64(b[1:], uint64(ino))
	return b
}

// InodeKey returns the key of an inode.
func InodeKey(ino Ino) []byte { return AppendInodeKey(make([]byte, 0, InodeKeySize), ino) }

// InodeKeySize is the length of an InodeKey.
const InodeKeySize = 10

// AppendInodeKey appends the key of an inode to b.
func AppendInodeKey(b []byte, ino Ino) []byte {
	return append(binary.BigEndian.AppendUint64(append(b, prefixInode), uint64(ino)), 0)
}

// InlineKey returns the key of a small file's data or a symlink's target. It sorts directly after
// the inode's key.
func InlineKey(ino Ino) []byte { return append(inoKey(prefixInode, ino, 1), 1) }

// DirentKey returns the key of a name in a directory.
func DirentKey(parent Ino, name string) []byte {
	return append(inoKey(prefixDirent, parent, len(name)), name...)
}

// CookieKey returns the key of a directory entry in listing order, which lets readdir resume at a
// cookie.
func CookieKey(parent Ino, cookie uint64) []byte {
	return binary.BigEndian.AppendUint64(inoKey(prefixCookie, parent, 8), cookie)
}

// ChunkKey returns the key of a file's chunk.
func ChunkKey(ino Ino, chunk uint64) []byte {
	return AppendChunkKey(make([]byte, 0, ChunkKeySize), ino, chunk)
}

// ChunkKeySize is the length of a ChunkKey.
const ChunkKeySize = 17

// AppendChunkKey appends the key of a file's chunk to b.
func AppendChunkKey(b []byte, ino Ino, chunk uint64) []byte {
	b = binary.BigEndian.AppendUint64(append(b, prefixChunk), uint64(ino))
	return binary.BigEndian.AppendUint64(b, chunk)
}

// ChunkRange returns the key range of the chunks of all files.
func ChunkRange() (lower, upper []byte) { return []byte{prefixChunk}, []byte{prefixChunk + 1} }

// ChunkIndex returns the chunk number in a chunk key.
func ChunkIndex(key []byte) uint64 { return binary.BigEndian.Uint64(key[9:]) }

// OrphanKey returns the key that marks an inode whose removal or truncation is not finished.
func OrphanKey(ino Ino) []byte { return inoKey(prefixOrphan, ino, 0) }

// OrphanRange returns the key range of all orphan markers.
func OrphanRange() (lower, upper []byte) { return []byte{prefixOrphan}, []byte{prefixOrphan + 1} }

// OrphanIno returns the inode number in an orphan key.
func OrphanIno(key []byte) Ino { return Ino(binary.BigEndian.Uint64(key[1:])) }

// XattrKey returns the key of an extended attribute.
func XattrKey(ino Ino, name string) []byte {
	return append(inoKey(prefixXattr, ino, len(name)), name...)
}

// XattrRange returns the key range of an inode's extended attributes.
func XattrRange(ino Ino) (lower, upper []byte) {
	return inoKey(prefixXattr, ino, 0), inoKey(prefixXattr, ino+1, 0)
}

// XattrName returns the attribute name in an extended attribute's key.
func XattrName(key []byte) string { return string(key[9:]) }

// CountersKey returns the key of the volume's Counters.
func CountersKey() []byte { return []byte{prefixSystem, 0} }

// SaltKey returns the key of an incarnation's encryption salt.
func SaltKey(incarnation uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{prefixSalt}, incarnation)
}

// ErrMalformed is wrapped by all decoding errors of this package.
var ErrMalformed = errors.New("malformed metadata")

func malformed(what string, b []byte) error {
	return fmt.Errorf("%w: invalid %s of %d bytes", ErrMalformed, what, len(b))
}

// Describe formats a key for `remora dump`. It omits file and attribute names, which are user data.
func Describe(key []byte) string {
	names := map[byte]string{prefixInode: "inode", prefixDirent: "dirent", prefixCookie: "cookie", prefixChunk: "chunk",
		prefixOrphan: "orphan", prefixXattr: "xattr", prefixSystem: "counters", prefixSalt: "salt"}
	if len(key) == 0 {
		return "empty"
	}
	name, ok := names[key[0]]
	if !ok || len(key) < 9 {
		return fmt.Sprintf("%s(%x)", name, key)
	}
	ino := binary.BigEndian.Uint64(key[1:])
	switch key[0] {
	case prefixCookie, prefixChunk:
		if len(key) == 17 {
			return fmt.Sprintf("%s(%d, %d)", name, ino, binary.BigEndian.Uint64(key[9:]))
		}
	case prefixInode:
		if len(key) == 10 && key[9] == 1 {
			return fmt.Sprintf("inline(%d)", ino)
		}
	}
	return fmt.Sprintf("%s(%d)", name, ino)
}

// PutEpoch writes the epoch to the start of a salt entry's value.
func PutEpoch(b []byte, epoch record.Epoch) { binary.LittleEndian.PutUint64(b, uint64(epoch)) }

// SaltEpoch returns the epoch at the start of a salt entry's value.
func SaltEpoch(b []byte) (record.Epoch, error) {
	if len(b) < 8 {
		return 0, malformed("salt", b)
	}
	return record.Epoch(binary.LittleEndian.Uint64(b)), nil
}
