package pack

import (
	"encoding/binary"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Part is the set of blocks of one blob that a pack contains.
type Part struct {
	Ino    meta.Ino
	Chunk  uint64
	Blob   record.BlobID
	Last   meta.Change // last change of the blob when the blocks were read
	Blocks meta.Bitmap
	// Seals has the volume's seal of each block, in block order. A pack stores only the name of the
	// write and the checksum. Origin and Block follow from the part, and the tag is recomputed when
	// the block is encrypted again.
	Seals []record.Seal
	// Data is the plaintext of the blocks. It is nil for parts in an Index.
	Data []byte

	names []byte // in an Index: the blocks' seals, in a compact encoding
	first int    // position of the part's first block within the pack
}

const (
	partHeader = 8 + 8 + 8 + 16 + 32
	nameSize   = 4 + 6 + 2 + 4
)

// Count returns the number of blocks in the part.
func (p *Part) Count() int { return p.Blocks.Count() }

// check rejects a part that could not be decoded to the same value.
func (p *Part) check() error {
	n := p.Count()
	if n == 0 || len(p.Seals) != n || len(p.Data) != n*record.BlockSize {
		return fmt.Errorf("inconsistent part of blob %d: %d blocks, %d seals, %d bytes",
			p.Blob, n, len(p.Seals), len(p.Data))
	}
	i := 0
	for b := range uint32(record.ChunkBlocks) {
		if !p.Blocks.Has(b) {
			continue
		}
		if s := &p.Seals[i]; s.Origin != p.Blob || s.Block != b {
			return fmt.Errorf("blob %d block %d has the seal of blob %d block %d", p.Blob, b, s.Origin, s.Block)
		}
		i++
	}
	return nil
}

func (p *Part) append(b []byte) []byte {
	le := binary.LittleEndian
	for _, v := range [...]uint64{uint64(p.Ino), p.Chunk, uint64(p.Blob), uint64(p.Last.Epoch), uint64(p.Last.Seq)} {
		b = le.AppendUint64(b, v)
	}
	b = p.Blocks.Append(b)
	for i := range p.Seals {
		s := &p.Seals[i]
		b = le.AppendUint32(b, uint32(s.Incarnation))
		b = le.AppendUint32(b, uint32(s.Seq))
		b = le.AppendUint16(b, uint16(s.Seq>>32))
		b = le.AppendUint16(b, s.N)
		b = le.AppendUint32(b, s.CRC)
	}
	return b
}

// decodePart is the inverse of Part.append. It also returns the remaining bytes.
func decodePart(b []byte) (p Part, rest []byte, err error) {
	if len(b) < partHeader {
		return p, nil, fmt.Errorf("%w: part header in the pack index is truncated to %d bytes", ErrDamaged, len(b))
	}
	le := binary.LittleEndian
	p = Part{Ino: meta.Ino(le.Uint64(b)), Chunk: le.Uint64(b[8:]), Blob: record.BlobID(le.Uint64(b[16:])),
		Last:   meta.Change{Epoch: record.Epoch(le.Uint64(b[24:])), Seq: record.Seq(le.Uint64(b[32:]))},
		Blocks: meta.DecodeBitmap(b[40:])}
	b = b[partHeader:]
	n := p.Count()
	if p.Blob == 0 || n == 0 || len(b) < n*nameSize {
		return p, nil, fmt.Errorf("%w: invalid pack index entry for blob %d: %d blocks, %d bytes of seals",
			ErrDamaged, p.Blob, n, len(b))
	}
	p.names = b[:n*nameSize]
	return p, b[n*nameSize:], nil
}

// Names decodes the seals of a part that came from an Index.
func (p *Part) Names() []record.Seal {
	le, b := binary.LittleEndian, p.names
	seals := make([]record.Seal, 0, p.Count())
	for i := range uint32(record.ChunkBlocks) {
		if p.Blocks.Has(i) {
			seals = append(seals, record.Seal{Incarnation: record.Incarnation(le.Uint32(b)),
				Seq: record.Seq(uint64(le.Uint32(b[4:])) | uint64(le.Uint16(b[8:]))<<32), N: le.Uint16(b[10:]), CRC: le.Uint32(b[12:]),
				Origin: p.Blob, Block: i})
			b = b[nameSize:]
		}
	}
	return seals
}

// SameWrite reports whether two seals of a block identify the same write.
func SameWrite(a, b *record.Seal) bool {
	return a.Incarnation == b.Incarnation && a.Seq == b.Seq && a.N == b.N
}
