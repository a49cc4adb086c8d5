package restore

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// Piece is the set of blocks of one chunk that a snapshot stores in one pack.
type Piece struct {
	Pack   *pack.Info
	Blocks meta.Bitmap   // blocks to read; the caller may clear some before Read
	Names  []record.Seal // seals of all of the chunk's blocks in the pack

	index *pack.Index
	part  *pack.Part
}

// Locate finds the packs that contain the snapshot's version of the wanted blocks. Blocks that the
// snapshot does not have are in no piece.
func (s *Snapshot) Locate(ctx context.Context, w store.Want) ([]Piece, error) {
	return s.locate(ctx, w, false)
}

// LocateReadable is like Locate, but continues past a missing or corrupt pack if older packs have
// the blocks as of w.Last, the chunk's last change. In that case the unreadable pack cannot have a
// newer version.
func (s *Snapshot) LocateReadable(ctx context.Context, w store.Want) ([]Piece, error) {
	return s.locate(ctx, w, true)
}

func (s *Snapshot) locate(ctx context.Context, w store.Want, pastLoss bool) (pieces []Piece, _ error) {
	if s.tree.Load() == nil {
		s.tree.Store(pack.NewChunkTree(s.Packs))
	}
	var packs []*pack.Info
	for p := range s.tree.Load().Packs(w.Ino, w.Chunk) {
		if s.indexes.mayHave(p.ID, w.Blob) {
			packs = append(packs, p)
		}
	}
	var loss error
	for i := 0; i < len(packs) && !w.IsZero(); i++ {
		if i%indexRequests == 1 {
			s.preload(ctx, packs[i:min(i+indexRequests, len(packs))])
		}
		x, err := s.index(ctx, packs[i])
		if pastLoss && isLoss(err) {
			loss = err
			continue
		} else if err != nil {
			return nil, err
		}
		p := x.parts[w.Blob]
		if p == nil || p.Blocks.And(w.Blocks).Count() == 0 {
			continue
		} else if loss != nil && p.Last != w.Last {
			break
		}
		pieces = append(pieces, Piece{packs[i], p.Blocks.And(w.Blocks), p.Names(), x.Index, p})
		w.Blocks = w.Blocks.Without(p.Blocks)
	}
	if loss != nil && !w.IsZero() {
		return nil, loss
	}
	return pieces, nil
}

// Check verifies that a pack still exists in the bucket with the expected size.
func (s *Snapshot) Check(ctx context.Context, p *pack.Info) error {
	key := s.source.Volume.Pack(p.ID)
	info, err := s.source.Bucket.Head(ctx, key)
	if err == nil && info.Size != p.Size {
		err = fmt.Errorf("%w: %s has %d bytes, expected %d", pack.ErrDamaged, key, info.Size, p.Size)
	}
	return err
}

// buffers is a pool of buffers that usually fit all frames of one chunk.
var buffers = sync.Pool{New: func() any { return new(make([]byte, 0, record.ChunkSize+record.BlockSize)) }}

// Read downloads a non-empty piece with one request, encrypts its blocks with keys, and passes them
// to take. The content's Last field is unset, and the content is valid until take returns.
func (s *Snapshot) Read(ctx context.Context, p Piece, keys *seal.Keys, take func(store.Content) error) error {
	first, end := 0, len(p.Names)
	for !p.Blocks.Has(p.Names[first].Block) {
		first++
	}
	for !p.Blocks.Has(p.Names[end-1].Block) {
		end--
	}
	run := p.index.Run(p.part, first, end-first)
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	if err := s.download(ctx, p, run, buf); err != nil {
		return err
	}
	p.Names = p.Names[first:end]
	c, err := s.open(p, run, *buf, keys)
	if err != nil {
		return err
	}
	return take(c)
}

// download reads the frames of a run into buf, and sets buf to their length.
func (s *Snapshot) download(ctx context.Context, p Piece, run pack.Run, buf *[]byte) error {
	*buf = slices.Grow((*buf)[:0], run.Length)[:run.Length]
	_, _, err := s.source.Bucket.Get(ctx, s.source.Volume.Pack(p.Pack.ID), *buf, run.Offset)
	return err
}

// ReadPlain downloads all blocks in p.Names with one request, and verifies them against their
// original checksums. It returns their plaintext, in buf if that is large enough, and their
// complete seals.
func (s *Snapshot) ReadPlain(ctx context.Context, p Piece, buf []byte) (plain []byte, _ []record.Seal, _ error) {
	key, run := s.source.Volume.Pack(p.Pack.ID), p.index.Run(p.part, 0, len(p.Names))
	r, err := pack.NewReader(key, s.source.Keys, p.Pack.Head)
	if err != nil {
		return nil, nil, err
	}
	frames := buffers.Get().(*[]byte)
	defer buffers.Put(frames)
	if err = s.download(ctx, p, run, frames); err == nil {
		plain, err = r.Blocks(buf[:0], run, *frames, run.Offset)
	}
	if err != nil {
		return nil, nil, err
	}
	scratch := (*frames)[:record.BlockSize+seal.Spare]
	for i := range p.Names {
		block := plain[i*record.BlockSize:][:record.BlockSize]
		if err := checkBlock(s.source.Keys, &p.Names[i], block, scratch); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	return plain, p.Names, nil
}

// open decodes frames and writes the resulting content back into the same buffer, so that a reader
// holds only one buffer while it waits for the bucket or the store.
func (s *Snapshot) open(p Piece, run pack.Run, frames []byte, keys *seal.Keys) (c store.Content, err error) {
	key := s.source.Volume.Pack(p.Pack.ID)
	r, err := pack.NewReader(key, s.source.Keys, p.Pack.Head)
	if err != nil {
		return c, err
	}
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	plain, err := r.Blocks((*buf)[:0], run, frames, run.Offset)
	if err != nil {
		return c, err
	}
	w := store.Want{Ino: p.part.Ino, Chunk: p.part.Chunk, Blob: p.part.Blob, Blocks: p.Blocks}
	if c, err = s.reseal(frames[:cap(frames)], w, p.Names, plain, keys); err != nil {
		err = fmt.Errorf("%s: %w", key, err)
	}
	return c, err
}
