package pack

import (
	"fmt"
	"sort"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// MaxSize of a pack: it can be read into memory.
const MaxSize = Target + (FrameBlocks+record.ChunkBlocks)*record.BlockSize + MaxPage + maxIndex + 1<<20

// Reader opens what is in one pack. It is not safe for concurrent use.
type Reader struct {
	seal   *sealer
	opened int // frame whose content is in plain
	plain  []byte
}

// NewReader reads a pack that is stored under the key object, by its first bytes (Info.Head).
func NewReader(object string, keys *seal.Keys, head []byte) (*Reader, error) {
	s, err := openSealer(object, packMagic, keys, head)
	if err != nil {
		return nil, err
	}
	return &Reader{seal: s, opened: -1}, nil
}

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
	data := make([]byte, 0, min(index.Blocks, record.ChunkBlocks)*record.BlockSize+overrun)
	for _, p := range index.Parts {
		run := index.Run(&p, 0, p.Count())
		p.Seals, p.names, p.first = p.Names(), nil, 0
		err = visit(&p, func() (err error) {
			data, err = r.Blocks(data[:0], run, whole, 0)
			p.Data = data
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Run is blocks that follow each other in a pack, and the bytes of the pack that have them.
type Run struct {
	Offset int64
	Length int

	frames        []frame
	number        int // of the first of them
	first, blocks int
}

// Run finds n blocks of one of the index' parts, behind the first skip. n is at least 1.
func (x *Index) Run(p *Part, skip, n int) Run {
	frameOf := func(block int) int {
		return sort.Search(len(x.frames), func(i int) bool { return x.frames[i].first+x.frames[i].blocks > block })
	}
	first := p.first + skip
	from, to := frameOf(first), frameOf(first+n-1)
	at := x.frames[from].offset
	return Run{at, int(x.frames[to].offset-at) + x.frames[to].length, x.frames[from : to+1], from, first, n}
}

// Blocks appends a run to data. b are the pack's bytes from offset on; those of the run are void afterwards.
// A frame that the next run shares is kept for it.
func (r *Reader) Blocks(data []byte, run Run, b []byte, offset int64) (_ []byte, err error) {
	for i, f := range run.frames {
		from, to := max(run.first-f.first, 0), min(run.first+run.blocks-f.first, f.blocks)
		number, sealed := run.number+i, b[f.offset-offset:][:f.length]
		switch {
		case f.blocks == 0: // a page
		case to-from == f.blocks:
			if data, err = r.frame(data, number, sealed, f.blocks); err != nil {
				return nil, err
			}
		case number != r.opened:
			r.opened = -1
			if r.plain, err = r.frame(r.plain[:0], number, sealed, f.blocks); err != nil {
				return nil, err
			}
			r.opened = number
			fallthrough
		default:
			data = append(data, r.plain[from*record.BlockSize:to*record.BlockSize]...)
		}
	}
	return data, nil
}

func (r *Reader) frame(dst []byte, number int, sealed []byte, blocks int) ([]byte, error) {
	b, err := r.seal.open(dst, frameBlocks, uint32(number), sealed, blocks*record.BlockSize)
	if err == nil && len(b)-len(dst) != blocks*record.BlockSize {
		err = fmt.Errorf("%w: frame %d of %s does not contain the expected %d blocks",
			ErrDamaged, number, r.seal.object, blocks)
	}
	return b, err
}
