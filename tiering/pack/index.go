package pack

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// Owner identifies a process that has written to a volume. The salt is random, so two stores that
// know the same owner share their history up to that owner's first record, and the name of a seal
// identifies the same block in both.
type Owner struct {
	Epoch       record.Epoch       `json:"epoch"`
	Incarnation record.Incarnation `json:"incarnation"`
	Salt        []byte             `json:"salt"`
}

// Equal reports whether o and p identify the same process.
func (o Owner) Equal(p Owner) bool {
	return o.Epoch == p.Epoch && o.Incarnation == p.Incarnation && bytes.Equal(o.Salt, p.Salt)
}

// Index describes the contents of a pack.
type Index struct {
	Owner  Owner  // newest owner known to the store when the pack was finished
	Parts  []Part // Data and Seals are unset; use Part.Names
	Pages  []Page // only Hash and Place are set
	Blocks int    // total over all parts
	Chunks Chunks

	frames []frame
}

type frame struct {
	offset int64
	length int
	first  int // position of the frame's first block within the pack
	blocks int
}

const indexHead = 4 + 4 + 8 + 4 + seal.SaltSize

// IndexBytes returns how many trailing bytes of the pack Index needs. tail must contain at least
// the last 8 bytes.
func (r *Reader) IndexBytes(tail []byte, size int64) (int, error) {
	if len(tail) < tailSize || [4]byte(tail[len(tail)-4:]) != packMagic {
		return 0, fmt.Errorf("%w: %s has no valid pack trailer", ErrDamaged, r.seal.object)
	}
	n := int64(binary.LittleEndian.Uint32(tail[len(tail)-tailSize:]))
	if n > min(size-HeadSize-tailSize, maxIndex+frameHead+tagSize) {
		return 0, fmt.Errorf("%w: %s has an invalid index length of %d bytes", ErrDamaged, r.seal.object, n)
	}
	return int(n) + tailSize, nil
}

// Index decrypts and decodes the index from the tail of a pack of the given size. It overwrites
// tail.
func (r *Reader) Index(tail []byte, size int64) (*Index, error) {
	n, err := r.IndexBytes(tail, size)
	if err == nil && n > len(tail) {
		err = fmt.Errorf("%w: %s has an invalid index length of %d bytes", ErrDamaged, r.seal.object, n)
	}
	if err != nil {
		return nil, err
	}
	b, err := r.seal.open(nil, frameIndex, indexFrame, tail[len(tail)-n:len(tail)-tailSize], maxIndex)
	if err != nil {
		return nil, err
	}
	index, err := decodeIndex(b, size-int64(n))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.seal.object, err)
	}
	return index, nil
}

// decodeIndex parses a pack index. It checks that the frames end exactly at offset end, and that
// frames and parts have the same number of blocks.
func decodeIndex(b []byte, end int64) (*Index, error) {
	corrupt := func(what string) error { return fmt.Errorf("%w: invalid pack index: %s", ErrDamaged, what) }
	if len(b) < indexHead {
		return nil, corrupt("truncated header")
	}
	le := binary.LittleEndian
	frames, parts := le.Uint32(b), le.Uint32(b[4:])
	x := &Index{Owner: Owner{record.Epoch(le.Uint64(b[8:])), record.Incarnation(le.Uint32(b[16:])),
		bytes.Clone(b[20:indexHead])}}
	b = b[indexHead:]
	at := int64(HeadSize)
	for i := range frames {
		if i == maxFrames || len(b) < frameSize {
			return nil, corrupt(fmt.Sprint("table of ", frames, " frames is truncated or too long"))
		}
		f := frame{offset: at, length: int(le.Uint32(b)), first: x.Blocks, blocks: int(le.Uint16(b[4:]))}
		if b = b[frameSize:]; f.blocks > FrameBlocks || f.blocks == 0 && len(b) < HashSize {
			return nil, corrupt(fmt.Sprint("invalid entry for a frame of ", f.blocks, " blocks"))
		}
		if f.blocks == 0 {
			x.Pages = append(x.Pages, Page{Hash: bytes.Clone(b[:HashSize]), Place: Place{i, at, f.length}})
			b = b[HashSize:]
		}
		x.frames = append(x.frames, f)
		at += int64(f.length)
		x.Blocks += f.blocks
	}
	blocks := 0
	for range parts {
		p, rest, err := decodePart(b)
		if err != nil {
			return nil, err
		}
		p.first = blocks
		x.Parts, b = append(x.Parts, p), rest
		x.Chunks.add(&p)
		blocks += p.Count()
	}
	if at != end || blocks != x.Blocks || len(b) > 0 {
		return nil, corrupt("parts and frames do not match")
	}
	return x, nil
}
