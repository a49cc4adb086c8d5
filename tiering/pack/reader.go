package pack

import (
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// MaxSize of a pack: it can be read into memory.
const MaxSize = Target + (FrameBlocks+record.ChunkBlocks)*record.BlockSize + MaxPage + maxIndex + 1<<20

// Reader opens what is in one pack. It is not safe for concurrent use.
type Reader struct {
	seal   *sealer
	frames []frame
	opened int // frame whose content is in plain
	plain  []byte
}

// NewReader reads a pack that is stored under the key object, by its first bytes (Info.Head). Close gives back what it holds.
func NewReader(object string, keys *seal.Keys, head []byte) (*Reader, error) {
	s, err := openSealer(object, packMagic, keys, head)
	if err != nil {
		return nil, err
	}
	return &Reader{seal: s, opened: -1}, nil
}

// Close ends the use of a Reader.
func (r *Reader) Close() { r.seal.close() }

// Page opens a page, by the bytes of its frame, which are void afterwards.
func (r *Reader) Page(at Place, frame []byte) ([]byte, error) {
	return r.seal.open(nil, framePage, at.Frame, frame, MaxPage)
}

// Parts visits what is in a pack, which is whole; its bytes are void afterwards. A part has no Data before read is called, and it and its
// Data are valid only until visit returns. Frames of which nothing is read are not opened.
func (r *Reader) Parts(whole []byte, visit func(p *Part, read func() error) error) error {
	index, err := r.Index(whole, int64(len(whole)))
	if err != nil {
		return err
	}
	r.frames, r.opened = index.frames, -1
	first := 0
	var data []byte
	for _, p := range index.Parts {
		err = visit(&p, func() error {
			var err error
			data, err = r.read(data[:0], whole, first, len(p.Seals))
			p.Data = data
			return err
		})
		if err != nil {
			return err
		}
		first += len(p.Seals)
	}
	return nil
}

// read appends blocks to data. They follow what was read before, so that each frame is opened once.
func (r *Reader) read(data, whole []byte, first, n int) ([]byte, error) {
	for i := max(r.opened, 0); n > 0; i++ {
		f := &r.frames[i]
		if first >= f.first+f.blocks {
			continue
		}
		if i != r.opened {
			plain, err := r.seal.open(r.plain[:0], frameBlocks, uint32(i), whole[f.offset:f.offset+int64(f.length)], f.blocks*record.BlockSize)
			if err == nil && len(plain) != f.blocks*record.BlockSize {
				err = fmt.Errorf("%w: frame %d of %s has %d bytes, and not %d blocks", ErrDamaged, i, r.seal.object, len(plain), f.blocks)
			}
			if err != nil {
				r.opened = -1
				return data, err
			}
			r.opened, r.plain = i, plain
		}
		skip := first - f.first
		take := min(n, f.blocks-skip)
		data = append(data, r.plain[skip*record.BlockSize:(skip+take)*record.BlockSize]...)
		first, n = first+take, n-take
	}
	return data, nil
}
