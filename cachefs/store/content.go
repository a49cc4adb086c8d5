package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Content is the response to a Want: blocks of a blob in their stored form, with their seals.
// FORMAT.md specifies its encoding.
type Content struct {
	Ino    meta.Ino
	Chunk  uint64
	Blob   record.BlobID
	Last   meta.Change   // the blob's last change in the sender's applied state
	Blocks meta.Bitmap   // the requested blocks that the sender has and has verified
	Seals  []record.Seal // one seal per block in Blocks, in block order
	Data   []byte        // the data of the blocks in Blocks, in block order
	// Awaited means that a read is waiting for the data, so Fill keeps it in the page cache. The
	// field is not encoded.
	Awaited bool
}

// MaxContent is the maximum size of an encoded Content, in bytes.
const MaxContent = contentHeader + record.ChunkBlocks*(record.SealSize+record.BlockSize)

// WantSize is the size of an encoded Want, in bytes.
const WantSize = 4 + 8 + 8 + 8 + 16 + 32

const contentHeader = WantSize

var (
	wantMagic    = [4]byte{'R', 'M', 'W', '1'}
	contentMagic = [4]byte{'R', 'M', 'C', '1'}
)

// ErrMalformed is wrapped by the format errors of DecodeWant, DecodeContent and SnapshotReader.
var ErrMalformed = errors.New("malformed replica data")

// Append appends the WantSize-byte encoding of w to b.
func (w *Want) Append(b []byte) []byte { return w.append(b, wantMagic) }

func (w *Want) append(b []byte, magic [4]byte) []byte {
	le := binary.LittleEndian
	b = append(b, magic[:]...)
	for _, v := range [...]uint64{uint64(w.Ino), w.Chunk, uint64(w.Blob), uint64(w.Last.Epoch), uint64(w.Last.Seq)} {
		b = le.AppendUint64(b, v)
	}
	return w.Blocks.Append(b)
}

// ContentSize returns the encoded size of a Content with all blocks of w.
func (w *Want) ContentSize() int {
	return contentHeader + w.Blocks.Count()*(record.SealSize+record.BlockSize)
}

// DecodeWant decodes the output of Want.Append.
func DecodeWant(b []byte) (Want, error) {
	if len(b) != WantSize {
		return Want{}, fmt.Errorf("%w: block request has invalid length %d", ErrMalformed, len(b))
	}
	return decodeWant(b, wantMagic)
}

func decodeWant(b []byte, magic [4]byte) (Want, error) {
	if [4]byte(b) != magic {
		return Want{}, fmt.Errorf("%w: unexpected magic number %x", ErrMalformed, b[:4])
	}
	le := binary.LittleEndian
	return Want{
		Ino: meta.Ino(le.Uint64(b[4:])), Chunk: le.Uint64(b[12:]), Blob: record.BlobID(le.Uint64(b[20:])),
		Last:   meta.Change{Epoch: record.Epoch(le.Uint64(b[28:])), Seq: record.Seq(le.Uint64(b[36:]))},
		Blocks: meta.DecodeBitmap(b[44:]),
	}, nil
}

// Append appends the encoding of c to b. The encoding has no checksum: the transport protects it in
// transit, and Fill verifies each block against its seal.
func (c *Content) Append(b []byte) []byte {
	w := Want{c.Ino, c.Chunk, c.Blob, c.Last, c.Blocks}
	b = w.append(b, contentMagic)
	for i := range c.Seals {
		b = record.AppendSeal(b, &c.Seals[i])
	}
	return append(b, c.Data...)
}

// DecodeContent decodes the output of Content.Append. The result's Data aliases b.
func DecodeContent(b []byte) (Content, error) {
	if len(b) < contentHeader {
		return Content{}, fmt.Errorf("%w: block response of %d bytes is shorter than its header", ErrMalformed, len(b))
	}
	w, err := decodeWant(b[:contentHeader], contentMagic)
	if err != nil {
		return Content{}, err
	}
	n := w.Blocks.Count()
	rest := b[contentHeader:]
	if len(rest) != n*(record.SealSize+record.BlockSize) {
		return Content{}, fmt.Errorf("%w: block response with %d blocks has invalid length %d", ErrMalformed, n, len(b))
	}
	c := Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: w.Last, Blocks: w.Blocks, Seals: make([]record.Seal, n), Data: rest[n*record.SealSize:]}
	for i := range c.Seals {
		c.Seals[i] = record.DecodeSeal(rest[i*record.SealSize:])
	}
	return c, nil
}

// With returns a newly allocated Content with the blocks of both c and more, which must belong to
// the same chunk. For blocks in both, c takes precedence.
func (c Content) With(more Content) Content {
	all := Content{Ino: c.Ino, Chunk: c.Chunk, Blob: c.Blob, Last: c.Last, Blocks: c.Blocks.Or(more.Blocks)}
	all.Seals = make([]record.Seal, all.Blocks.Count())
	all.Data = make([]byte, len(all.Seals)*record.BlockSize)
	for i, block := range list(all.Blocks) {
		for _, from := range []*Content{&more, &c} {
			if from.Blocks.Has(block) {
				all.Seals[i] = from.Seals[0]
				copy(all.Data[i*record.BlockSize:], from.Data[:record.BlockSize])
				from.Seals, from.Data = from.Seals[1:], from.Data[record.BlockSize:]
			}
		}
	}
	return all
}
