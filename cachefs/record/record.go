// Package record defines the record, the unit of a volume's log: one change to the file system,
// identified by its epoch, incarnation and sequence number. FORMAT.md specifies the encoding, and
// golden files test it.
//
// The owner is the one process that may write to a volume, and an epoch is the tenure of one owner.
// A blob is the stored data of one 1 MiB chunk of a file. A seal is the nonce, authentication tag
// and checksum of one 4 KiB block.
//
// Decode accepts exactly what Encode produces. It never panics, and its allocations are
// proportional to its input. Acceptance is the only rule that decides which records take effect.
// The package does not itself encrypt, store or send anything.
package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/remora-storage/remora/internal/sharedbuf"
)

// These sizes, in bytes, are part of the on-disk format.
const (
	BlockSize   = 4096
	ChunkSize   = 1 << 20
	ChunkBlocks = ChunkSize / BlockSize
	SealSize    = 48
	headerSize  = 96
	mutHeader   = 8
	opHeader    = 16
	MaxSize     = ChunkSize + 512<<10 // maximum size of an encoded record
	version     = 1
)

// FormatVersion is the version of the format that FORMAT.md specifies.
const FormatVersion = version

var magic = [4]byte{'R', 'M', 'R', 'R'}

// Epoch numbers the successive owners of a volume. 0 means that there has been no owner.
type Epoch uint64

// Incarnation numbers the starts of a volume's owner processes. Each incarnation encrypts with its
// own subkey.
type Incarnation uint32

// Seq numbers the records of an epoch from 1. The Owner record that starts the epoch has Seq 0.
type Seq uint64

// Index is a position in the volume's log. 0 precedes the first entry.
type Index uint64

// BlobID identifies the stored data of a chunk. IDs are never reused.
type BlobID uint64

// Name uniquely identifies a record.
type Name struct {
	Epoch       Epoch
	Incarnation Incarnation
	Seq         Seq
}

func (n Name) String() string { return fmt.Sprintf("%d/%d/%d", n.Epoch, n.Incarnation, n.Seq) }

// Kind is the type of a record.
type Kind uint8

// Record kinds. The values are stored on disk.
const (
	Change Kind = 1 // mutations and block operations
	Owner  Kind = 2 // starts an epoch; its mutations store the incarnation's salt
)

// Header is the fixed-size part of a record.
type Header struct {
	Kind    Kind
	Name    Name
	Session uint64 // the FUSE session that requested the change, or 0 if there is none
	Unique  uint64 // the FUSE request ID without bit 63; 0 for internal changes
	Time    int64  // the owner's clock in Unix nanoseconds; informational only
	SealN   uint16 // the counter in the nonce that encrypts the record
}

// Mutation sets or deletes one key of the replicated metadata.
type Mutation struct {
	Key    []byte
	Value  []byte
	Delete bool
}

// OpKind is the kind of a block operation.
type OpKind uint8

// Kinds of block operations. The values are stored on disk.
const (
	WriteBlocks OpKind = 1 // writes len(Seals) blocks from Data, starting at First
	PunchBlocks OpKind = 2 // turns Count blocks into holes, starting at First
	FreeBlob    OpKind = 3 // frees the whole blob
)

// BlockOp modifies the data of one blob.
type BlockOp struct {
	Kind  OpKind
	Blob  BlobID
	First uint32 // first block, relative to the chunk
	Count uint32
	Seals []Seal // for WriteBlocks, one seal per block
	// Data holds Count * BlockSize bytes in stored form, for WriteBlocks. It is nil if the data is
	// only in the arena (see DecodePlaced).
	Data []byte
	// Fresh is set for WriteBlocks if no record has ever written to these blocks of the blob. It is
	// not encoded.
	Fresh bool
}

// Sealer encrypts and decrypts the part of a record after the header (see package seal). It is nil
// for unencrypted volumes.
type Sealer interface {
	// Record encrypts body in place. The returned tag also authenticates the header.
	Record(n Name, sealN uint16, header, body []byte) (tag [16]byte, err error)
	// OpenRecord appends the decrypted body to dst, which must not overlap the other arguments.
	OpenRecord(dst []byte, n Name, sealN uint16, header, body, tag []byte) ([]byte, error)
}

// Record is one change to a volume. Its slices are shared, not copied, so a record must not be
// modified after it is appended to the log.
type Record struct {
	Header
	Answered []uint64 // requests whose responses have reached the kernel and need not be saved
	Answer   []byte   // the response to request Unique, returned again if the request is re-sent
	Muts     []Mutation
	Ops      []BlockOp
	// Buffer holds the block data, and all slices of a record from a peer. A caller that keeps the
	// record after the call that passed it must retain the Buffer. It may be nil, and is not encoded.
	Buffer *sharedbuf.Buffer
}

// DataBytes returns the size of the block data in the record.
func (r *Record) DataBytes() int {
	n := 0
	for i := range r.Ops {
		n += len(r.Ops[i].Data)
	}
	return n
}

// Seal holds what is needed to verify and decrypt one stored block, and identifies the write that
// produced it. On unencrypted volumes, Tag and Flags are zero.
type Seal struct {
	Incarnation Incarnation
	Seq         Seq    // stored in 48 bits
	N           uint16 // counter within the record; forms the nonce with Incarnation and Seq
	Tag         [16]byte
	CRC         uint32 // CRC32C of the stored bytes
	Origin      BlobID // the blob for which the block was encrypted; preserved when copied
	Block       uint32 // the block's number within Origin
	Flags       uint32
}

// Sealed is the Seal flag for a block that is encrypted with AES-256-GCM.
const Sealed = 1

// IsZero reports whether the seal belongs to a hole, that is, a block without data.
func (s *Seal) IsZero() bool { return s.Origin == 0 }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC32C of b.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// AppendSeal appends the SealSize-byte encoding of s to b.
func AppendSeal(b []byte, s *Seal) []byte {
	le := binary.LittleEndian
	b = le.AppendUint32(b, uint32(s.Incarnation))
	b = append(b, byte(s.Seq), byte(s.Seq>>8), byte(s.Seq>>16), byte(s.Seq>>24), byte(s.Seq>>32), byte(s.Seq>>40))
	b = le.AppendUint16(b, s.N)
	b = append(b, s.Tag[:]...)
	b = le.AppendUint32(b, s.CRC)
	b = le.AppendUint64(b, uint64(s.Origin))
	b = le.AppendUint32(b, s.Block)
	return le.AppendUint32(b, s.Flags)
}

// DecodeSeal decodes the first SealSize bytes of b. It panics if b is shorter.
func DecodeSeal(b []byte) Seal {
	le := binary.LittleEndian
	s := Seal{
		Incarnation: Incarnation(le.Uint32(b)),
		Seq:         Seq(uint64(le.Uint32(b[4:])) | uint64(le.Uint16(b[8:]))<<32),
		N:           le.Uint16(b[10:]),
		CRC:         le.Uint32(b[28:]),
		Origin:      BlobID(le.Uint64(b[32:])),
		Block:       le.Uint32(b[40:]),
		Flags:       le.Uint32(b[44:]),
	}
	copy(s.Tag[:], b[12:28])
	return s
}

// ErrMalformed is wrapped by the errors that Decode returns for invalid encodings.
var ErrMalformed = errors.New("malformed record")

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}
