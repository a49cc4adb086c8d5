package pack

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

const (
	// FrameBlocks is the maximum number of blocks in a frame. Reading one block requires
	// downloading and decrypting its whole frame.
	FrameBlocks = 32
	// Target is the size in bytes at which a pack is full.
	Target = 16 << 20
	// MaxBlocks is the maximum number of blocks in a pack. It bounds the index size even if the
	// blocks compress very well.
	MaxBlocks = 16 << 10
	// MaxPages is the maximum number of metadata pages in a pack.
	MaxPages = 4 << 10
	// maxFrames is the maximum number of frames in a pack; each frame has a page or at least one
	// block.
	maxFrames = MaxBlocks + MaxPages
	frameSize = 6 // size of a frame entry in the index
	maxIndex  = indexHead + maxFrames*frameSize + MaxPages*HashSize + MaxBlocks*(partHeader+nameSize)
	tailSize  = 8
	// indexFrame is the fixed frame number of the index.
	indexFrame = math.MaxUint32
)

// Writer writes one pack sequentially.
type Writer struct {
	out       io.Writer
	head      []byte
	seal      *sealer
	size      int64
	frames    []byte // encoded frame entries of the index
	count     uint32
	parts     []byte // encoded part entries of the index
	partCount int
	blocks    int
	chunks    Chunks
	pages     int
	plain     []byte // plaintext of the pending frame of blocks
	sealed    []byte
	err       error
}

// NewWriter starts a pack with the given object key. random supplies the salt and must never repeat
// its output.
func NewWriter(out io.Writer, object string, keys *seal.Keys, random io.Reader) (*Writer, error) {
	head, s, err := newSealer(object, packMagic, keys, random)
	if err != nil {
		return nil, err
	}
	w := &Writer{out: out, head: bytes.Clone(head), seal: s} // some io.Writer implementations modify their input
	return w, w.write(head)
}

func (w *Writer) write(b []byte) error {
	if w.err == nil {
		_, w.err = w.out.Write(b)
		w.size += int64(len(b))
	}
	return w.err
}

// Full reports whether the next part or page should go into a new pack.
func (w *Writer) Full() bool {
	return w.size+int64(len(w.plain)) >= Target || w.blocks+record.ChunkBlocks > MaxBlocks || w.pages == MaxPages
}

// Blocks returns the number of blocks added so far.
func (w *Writer) Blocks() int { return w.blocks }

// Empty reports whether the pack has no blocks and no pages.
func (w *Writer) Empty() bool { return w.blocks+w.pages == 0 }

// Add appends the blocks of a blob. A block must not be added to the same pack twice; across packs,
// the later pack wins.
func (w *Writer) Add(p *Part) error {
	if err := p.check(); err != nil {
		return err
	}
	if w.blocks += len(p.Seals); w.blocks > MaxBlocks {
		return fmt.Errorf("pack exceeds the limit of %d blocks", MaxBlocks)
	}
	w.parts = p.append(w.parts)
	w.partCount++
	w.chunks.add(p)
	// A full chunk starts a new frame, so that reads of large files do not download a neighbor's
	// frame.
	if len(p.Seals) == record.ChunkBlocks {
		if err := w.flush(); err != nil {
			return err
		}
	}
	for data := p.Data; len(data) > 0; {
		n := min(len(data), FrameBlocks*record.BlockSize-len(w.plain))
		if n == FrameBlocks*record.BlockSize {
			if _, err := w.frame(frameBlocks, data[:n], FrameBlocks); err != nil {
				return err
			}
			data = data[n:]
			continue
		}
		w.plain, data = append(w.plain, data[:n]...), data[n:]
		if len(w.plain) == FrameBlocks*record.BlockSize {
			if err := w.flush(); err != nil {
				return err
			}
		}
	}
	return w.err
}

// flush writes the pending blocks as a frame.
func (w *Writer) flush() error {
	if len(w.plain) == 0 {
		return w.err
	}
	_, err := w.frame(frameBlocks, w.plain, len(w.plain)/record.BlockSize)
	w.plain = w.plain[:0]
	return err
}

// frame writes one frame and records it in the index.
func (w *Writer) frame(kind byte, content []byte, blocks int) (Place, error) {
	w.sealed = w.seal.seal(w.sealed[:0], kind, w.count, content)
	at := Place{Frame: w.count, Offset: w.size, Length: len(w.sealed)}
	w.frames = binary.LittleEndian.AppendUint32(w.frames, uint32(len(w.sealed)))
	w.frames = binary.LittleEndian.AppendUint16(w.frames, uint16(blocks))
	if kind == framePage {
		w.frames = append(w.frames, HashPage(content)...)
	}
	w.count++
	return at, w.write(w.sealed)
}

// Place is the location of a frame within its pack.
type Place struct {
	Frame  uint32 `json:"frame"`
	Offset int64  `json:"offset"`
	Length int    `json:"length"`
}

// Page appends a metadata page and returns its location.
func (w *Writer) Page(page []byte) (Place, error) {
	if w.pages++; w.pages > MaxPages || len(page) > MaxPage {
		return Place{}, fmt.Errorf("metadata page %d (%d bytes) exceeds the page count or page size limit of a pack",
			w.pages, len(page))
	}
	if err := w.flush(); err != nil {
		return Place{}, err
	}
	return w.frame(framePage, page, 0)
}

// Close writes the index, which completes the pack. owner is the newest owner known to the store.
func (w *Writer) Close(owner Owner) (Info, error) {
	if len(owner.Salt) != seal.SaltSize {
		return Info{}, fmt.Errorf("owner has an invalid salt length of %d bytes", len(owner.Salt))
	}
	if err := w.flush(); err != nil {
		return Info{}, err
	}
	index := binary.LittleEndian.AppendUint32(nil, w.count)
	index = binary.LittleEndian.AppendUint32(index, uint32(w.partCount))
	index = binary.LittleEndian.AppendUint64(index, uint64(owner.Epoch))
	index = binary.LittleEndian.AppendUint32(index, uint32(owner.Incarnation))
	index = slices.Concat(index, owner.Salt, w.frames, w.parts)
	b := w.seal.seal(nil, frameIndex, indexFrame, index)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(b)))
	err := w.write(append(b, packMagic[:]...))
	w.err = errors.Join(w.err, errors.New("pack writer is closed"))
	return Info{Size: w.size, Blocks: w.blocks, Head: w.head, Chunks: w.chunks}, err
}

// Info is the manifest entry of a pack.
type Info struct {
	ID     ID     `json:"id"`
	Size   int64  `json:"size"`
	Blocks int    `json:"blocks"`
	Head   []byte `json:"head"` // pack header, needed to decrypt individual frames
	Chunks Chunks `json:"chunks,omitzero"`
}
