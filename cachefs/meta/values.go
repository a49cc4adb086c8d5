package meta

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
)

// Time is a file timestamp in seconds and nanoseconds since the Unix epoch. Sec is negative before
// 1970.
type Time struct {
	Sec  int64
	Nsec uint32
}

// TimeOf converts a time.Time to a Time.
func TimeOf(t time.Time) Time { return Time{t.Unix(), uint32(t.Nanosecond())} }

// Inode flags. The values are stored on disk.
const (
	FlagInline     = 1 << 0 // the data is stored under InlineKey instead of in chunks
	FlagAccessACL  = 1 << 1 // the inode has the extended attribute XattrAccessACL
	FlagDefaultACL = 1 << 2 // the inode has the extended attribute XattrDefaultACL
	FlagPlain      = 1 << 3 // the inode never had an extended attribute, so lookups can be skipped
)

// Inode holds a file's attributes, and flags that describe how its data is stored.
type Inode struct {
	Mode   uint32 // file type and permissions, as in st_mode
	UID    uint32
	GID    uint32
	Nlink  uint32
	Rdev   uint32
	Flags  uint32
	Size   uint64 // size in bytes; for a directory, the number of entries
	Blocks uint64 // number of 4 KiB blocks that have data
	Parent Ino    // parent of a directory
	Atime  Time
	Mtime  Time
	Ctime  Time
	Btime  Time
}

// FormatVersion is the version of the format that FORMAT.md specifies.
const FormatVersion = inodeVersion

const (
	inodeVersion = 1
	inodeSize    = 100
)

// Append appends the encoding of the inode to b.
func (in *Inode) Append(b []byte) []byte {
	le := binary.LittleEndian
	b = append(b, inodeVersion, 0, 0, 0)
	for _, v := range [...]uint32{in.Mode, in.UID, in.GID, in.Nlink, in.Rdev, in.Flags} {
		b = le.AppendUint32(b, v)
	}
	for _, v := range [...]uint64{in.Size, in.Blocks, uint64(in.Parent)} {
		b = le.AppendUint64(b, v)
	}
	for _, t := range [...]Time{in.Atime, in.Mtime, in.Ctime, in.Btime} {
		b = le.AppendUint64(b, uint64(t.Sec))
		b = le.AppendUint32(b, t.Nsec)
	}
	return b
}

// DecodeInode decodes the output of Inode.Append.
func DecodeInode(b []byte) (Inode, error) {
	if len(b) != inodeSize || b[0] != inodeVersion {
		return Inode{}, malformed("inode", b)
	}
	le := binary.LittleEndian
	t := func(off int) Time { return Time{int64(le.Uint64(b[off:])), le.Uint32(b[off+8:])} }
	return Inode{
		Mode: le.Uint32(b[4:]), UID: le.Uint32(b[8:]), GID: le.Uint32(b[12:]), Nlink: le.Uint32(b[16:]),
		Rdev: le.Uint32(b[20:]), Flags: le.Uint32(b[24:]),
		Size: le.Uint64(b[28:]), Blocks: le.Uint64(b[36:]), Parent: Ino(le.Uint64(b[44:])),
		Atime: t(52), Mtime: t(64), Ctime: t(76), Btime: t(88),
	}, nil
}

// Dirent is the value of a directory entry: the inode that a name refers to.
type Dirent struct {
	Ino    Ino
	Type   uint8 // a DT_* constant, which equals st_mode >> 12
	Cookie uint64
}

const direntSize = 17

// Append appends the encoding of the directory entry to b.
func (d Dirent) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(d.Ino))
	b = append(b, d.Type)
	return binary.LittleEndian.AppendUint64(b, d.Cookie)
}

// DecodeDirent decodes the output of Dirent.Append.
func DecodeDirent(b []byte) (Dirent, error) {
	if len(b) != direntSize {
		return Dirent{}, malformed("directory entry", b)
	}
	return Dirent{Ino(binary.LittleEndian.Uint64(b)), b[8], binary.LittleEndian.Uint64(b[9:])}, nil
}

// CookieEntry is a directory entry that is indexed by its position in the listing.
type CookieEntry struct {
	Cookie uint64
	Ino    Ino
	Type   uint8
	Name   string
}

// AppendValue appends the encoding of the entry to b, without the cookie, which is part of the key.
func (e CookieEntry) AppendValue(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Ino))
	b = append(b, e.Type)
	return append(b, e.Name...)
}

// DecodeCookieEntry decodes a CookieKey and its value.
func DecodeCookieEntry(key, b []byte) (CookieEntry, error) {
	if len(key) != 17 || len(b) < 10 {
		return CookieEntry{}, malformed("cookie entry", b)
	}
	return CookieEntry{binary.BigEndian.Uint64(key[9:]), Ino(binary.LittleEndian.Uint64(b)), b[8], string(b[9:])}, nil
}

// Change identifies a record by its epoch and sequence number.
type Change struct {
	Epoch record.Epoch
	Seq   record.Seq
}

// Bitmap is a set of blocks within a chunk, with one bit per block.
type Bitmap [record.ChunkBlocks / 64]uint64

// Has reports whether bit i is set.
func (m *Bitmap) Has(i uint32) bool { return m[i/64]&(1<<(i%64)) != 0 }

// Set sets bit i.
func (m *Bitmap) Set(i uint32) { m[i/64] |= 1 << (i % 64) }

// Clear clears bit i.
func (m *Bitmap) Clear(i uint32) { m[i/64] &^= 1 << (i % 64) }

// IsZero reports whether no bit is set.
func (m *Bitmap) IsZero() bool { return *m == Bitmap{} }

// Or returns the union of m and n.
func (m Bitmap) Or(n Bitmap) Bitmap {
	for i := range m {
		m[i] |= n[i]
	}
	return m
}

// And returns the intersection of m and n.
func (m Bitmap) And(n Bitmap) Bitmap {
	for i := range m {
		m[i] &= n[i]
	}
	return m
}

// Without returns the blocks that are in m but not in n.
func (m Bitmap) Without(n Bitmap) Bitmap {
	for i := range m {
		m[i] &^= n[i]
	}
	return m
}

// Count returns the number of blocks in the set.
func (m Bitmap) Count() (n int) {
	for _, w := range m {
		n += bits.OnesCount64(w)
	}
	return n
}

// Append appends the 32-byte encoding of the bitmap to b.
func (m *Bitmap) Append(b []byte) []byte {
	for _, w := range m {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	return b
}

// DecodeBitmap decodes the first 32 bytes of b. It panics if b is shorter.
func DecodeBitmap(b []byte) (m Bitmap) {
	for i := range m {
		m[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	return m
}

// Chunk records which blob holds a chunk's data and which of its blocks have data. The other blocks
// are holes.
type Chunk struct {
	Blob   record.BlobID
	Birth  Change
	Last   Change
	Blocks Bitmap
}

const chunkSize = 8 + 16 + 16 + 32

// Append appends the encoding of the chunk to b.
func (c *Chunk) Append(b []byte) []byte {
	for _, v := range [...]uint64{uint64(c.Blob), uint64(c.Birth.Epoch), uint64(c.Birth.Seq), uint64(c.Last.Epoch), uint64(c.Last.Seq)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return c.Blocks.Append(b)
}

// DecodeChunk decodes the output of Chunk.Append.
func DecodeChunk(b []byte) (Chunk, error) {
	if len(b) != chunkSize {
		return Chunk{}, malformed("chunk", b)
	}
	le := binary.LittleEndian
	return Chunk{
		Blob:   record.BlobID(le.Uint64(b)),
		Birth:  Change{record.Epoch(le.Uint64(b[8:])), record.Seq(le.Uint64(b[16:]))},
		Last:   Change{record.Epoch(le.Uint64(b[24:])), record.Seq(le.Uint64(b[32:]))},
		Blocks: DecodeBitmap(b[40:]),
	}, nil
}

// OrphanKind specifies the work that is pending for an inode. The values are stored on disk.
type OrphanKind uint8

// Orphan kinds.
const (
	OrphanUnlinked  OrphanKind = 1 // the inode has no name and is removed once it is no longer open
	OrphanTruncated OrphanKind = 2 // chunks past the end of the file must still be freed
)

// Counters holds a volume's next unused IDs and its current usage.
type Counters struct {
	NextIno    uint64
	NextBlob   uint64
	NextCookie uint64
	Used       uint64 // bytes in blocks and inline data
	Inodes     uint64
}

const countersSize = 40

// Append appends the encoding of the counters to b.
func (c *Counters) Append(b []byte) []byte {
	for _, v := range [...]uint64{c.NextIno, c.NextBlob, c.NextCookie, c.Used, c.Inodes} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return b
}

// DecodeCounters decodes the output of Counters.Append.
func DecodeCounters(b []byte) (Counters, error) {
	if len(b) != countersSize {
		return Counters{}, malformed("counters", b)
	}
	le := binary.LittleEndian
	return Counters{le.Uint64(b), le.Uint64(b[8:]), le.Uint64(b[16:]), le.Uint64(b[24:]), le.Uint64(b[32:])}, nil
}

// BitmapOf returns the set of blocks [first, first+n), clipped to the size of a chunk.
func BitmapOf(first, n uint32) (m Bitmap) {
	for i := first; i < min(first+n, record.ChunkBlocks); i++ {
		m.Set(i)
	}
	return m
}

// Runs yields the first block and the length of each run of consecutive blocks.
func (m Bitmap) Runs() iter.Seq2[uint32, uint32] {
	return func(yield func(first, n uint32) bool) {
		for first, end := uint32(0), uint32(0); first < record.ChunkBlocks; first = end + 1 {
			for end = first; end < record.ChunkBlocks && m.Has(end); {
				end++
			}
			if end > first && !yield(first, end-first) {
				return
			}
		}
	}
}
