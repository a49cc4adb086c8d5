package pack

import (
	"fmt"
	"sort"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
)

// MaxSize is the upper bound on the size of a pack, which is small enough to read into memory.
const MaxSize = Target + (FrameBlocks+record.ChunkBlocks)*record.BlockSize + MaxPage + maxIndex + 1<<20

// Reader decrypts and decodes the contents of one pack. It is not safe for concurrent use.
type Reader struct {
	seal   *sealer
	opened int // number of the frame cached in plain, or -1
	plain  []byte
}

// NewReader returns a reader for the pack with the given object key and header (Info.Head).
func NewReader(object string, keys *seal.Keys, head []byte) (*Reader, error) {
	s, err := openSealer(object, packMagic, keys, head)
	if err != nil {
		return nil, err
	}
	return &Reader{seal: s, opened: -1}, nil
}

// Page decrypts a metadata page from the bytes of its frame. It overwrites frame.
func (r *Reader) Page(at Place, frame []byte) ([]byte, error) {
	return r.seal.open(nil, framePage, at.Frame, frame, MaxPage)
}

// Parts calls visit for each part of a complete pack, and overwrites whole. A part's Data is set
// only after visit calls read. The part and its Data are valid until visit returns. Frames that are
// not read are not decrypted.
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

// Run is a sequence of consecutive blocks in a pack, and the byte range of the frames that contain
// them.
type Run struct {
	Offset int64
	Length int

	frames        []frame
	number        int // number of the first frame
	first, blocks int
}

// Run locates n blocks of part p, after skipping the part's first skip blocks. p must belong to the
// index, and n must be at least 1.
func (x *Index) Run(p *Part, skip, n int) Run {
	frameOf := func(block int) int {
		return sort.Search(len(x.frames), func(i int) bool { return x.frames[i].first+x.frames[i].blocks > block })
	}
	first := p.first + skip
	from, to := frameOf(first), frameOf(first+n-1)
	at := x.frames[from].offset
	return Run{at, int(x.frames[to].offset-at) + x.frames[to].length, x.frames[from : to+1], from, first, n}
}

// Blocks decrypts the blocks of a run and appends them to data. b contains the pack's bytes
// starting at offset; the run's bytes in b are overwritten. A partially used frame is cached for
// the next run.
func (r *Reader) Blocks(data []byte, run Run, b []byte, offset int64) (_ []byte, err error) {
	for i, f := range run.frames {
		from, to := max(run.first-f.first, 0), min(run.first+run.blocks-f.first, f.blocks)
		number, sealed := run.number+i, b[f.offset-offset:][:f.length]
		switch {
		case f.blocks == 0: // a metadata page has no blocks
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
	if size := blocks * record.BlockSize; len(sealed) == frameHead+size+tagSize && len(dst) >= frameHead &&
		cap(dst)-len(dst) >= size {
		if b, ok := r.seal.openRaw(dst, uint32(number), sealed); ok {
			return b, nil
		}
	}
	b, err := r.seal.open(dst, frameBlocks, uint32(number), sealed, blocks*record.BlockSize)
	if err == nil && len(b)-len(dst) != blocks*record.BlockSize {
		err = fmt.Errorf("%w: frame %d of %s does not contain the expected %d blocks",
			ErrDamaged, number, r.seal.object, blocks)
	}
	return b, err
}
