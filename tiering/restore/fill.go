package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// unsaved bytes are filled between two checkpoints: their seals are in memory until then.
const unsaved = 128 << 20

// Fill brings all content that the store lacks, which Install has made and nobody has changed since. keys are the store's; save makes a
// checkpoint. When it returns, everything is here and durable.
func (s *Snapshot) Fill(ctx context.Context, to *store.Store, keys *seal.Keys, save func() error) error {
	s.SaltsFrom(to)
	packs, err := s.needed(ctx, to)
	if err != nil {
		return err
	}
	f := &filler{s: s, to: to, keys: keys, save: save, spare: make(chan []byte, queuedParts+2)}
	if err := errors.Join(f.takeAll(ctx, packs), save()); err != nil { // what is here serves the next Fill
		return err
	}
	p, err := to.Progress(ctx)
	if err == nil && p.AbsentBytes > 0 {
		err = fmt.Errorf("%w: its packs lack %d bytes", pack.ErrDamaged, p.AbsentBytes)
	}
	return err
}

type fetched struct {
	pack []byte
	err  error
}

// SaltsFrom has the keys of the source look for salts in a store that was made of the snapshot.
func (s *Snapshot) SaltsFrom(to *store.Store) {
	s.source.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := to.Get(meta.SaltKey(uint32(i)))
		if err != nil {
			return nil, err
		}
		return saltOf(i, b)
	})
}

// needed are the packs to read, the newest first: all, unless an earlier Fill has taken in some.
func (s *Snapshot) needed(ctx context.Context, to *store.Store) (packs []pack.Info, err error) {
	done := to.Counts().ResidentBytes > 0
	for _, info := range slices.Backward(s.Packs) {
		if done {
			if done, err = s.taken(ctx, info, to); err != nil {
				return nil, err
			}
		}
		if !done && info.Blocks > 0 {
			packs = append(packs, info)
		}
	}
	return packs, nil
}

// taken tells whether a store lacks nothing of a pack.
func (s *Snapshot) taken(ctx context.Context, info pack.Info, to *store.Store) (bool, error) {
	index, err := s.source.Index(ctx, info)
	if err != nil {
		return false, err
	}
	for _, p := range index.Parts {
		if h, err := to.Holding(p.Ino, p.Chunk); err != nil || h.Blob == p.Blob && h.Absent.And(p.Blocks).Count() > 0 {
			return false, err
		}
	}
	return true, nil
}

// fetch gets the first of some packs into the memory of b, while the one before is taken in.
func (s *Snapshot) fetch(ctx context.Context, packs []pack.Info, b []byte) <-chan fetched {
	c := make(chan fetched, 1)
	if len(packs) == 0 {
		c <- fetched{}
		return c
	}
	go func() {
		b = slices.Grow(b[:0], int(packs[0].Size))[:packs[0].Size]
		_, _, err := s.source.Bucket.Get(ctx, s.source.Volume.Pack(packs[0].ID), b, 0)
		c <- fetched{b, err}
	}()
	return c
}

// queuedParts are sealed and wait for the disk, so that neither stands still for the other's pauses.
const queuedParts = 16

type filler struct {
	s     *Snapshot
	to    *store.Store
	keys  *seal.Keys
	save  func() error
	spare chan []byte // memory of parts that are written
}

func (f *filler) takeAll(ctx context.Context, packs []pack.Info) error {
	ctx, cancel := context.WithCancel(ctx)
	next, spare := f.s.fetch(ctx, packs, nil), []byte(nil)
	defer func() { cancel(); <-next }()
	for i := range packs {
		got := <-next
		next, spare = f.s.fetch(ctx, packs[i+1:], spare), got.pack
		if got.err == nil {
			got.err = f.take(&packs[i], got.pack)
		}
		if got.err != nil {
			return got.err
		}
	}
	return nil
}

// take gives the store what it lacks of a pack.
func (f *filler) take(info *pack.Info, whole []byte) error {
	r, err := pack.NewReader(f.s.source.Volume.Pack(info.ID), f.s.source.Keys, info.Head)
	if err != nil {
		return err
	}
	index, err := r.Index(whole, info.Size)
	if err != nil {
		return err
	}
	wants, err := f.wanted(index) // at once: the store answers nobody while it writes
	if err != nil {
		return err
	}
	var writing errgroup.Group
	queue := make(chan store.Content, queuedParts)
	writing.Go(func() error { return f.writeAll(info, queue) })
	var plain []byte
	for i := 0; i < len(wants) && err == nil; i++ {
		if p := &index.Parts[i]; !wants[i].IsZero() {
			if plain, err = r.Blocks(plain[:0], index.Run(p, 0, p.Count()), whole, 0); err == nil {
				err = f.enqueue(queue, wants[i], p.Names(), plain)
			}
		}
	}
	close(queue)
	return errors.Join(err, writing.Wait())
}

// wanted is what the store lacks of each part; nothing if its file was gone at the snapshot.
func (f *filler) wanted(index *pack.Index) ([]store.Want, error) {
	wants := make([]store.Want, len(index.Parts))
	for i, p := range index.Parts {
		if h, err := f.to.Holding(p.Ino, p.Chunk); err != nil {
			return nil, err
		} else if h.Blob == p.Blob {
			wants[i] = h.Want
			wants[i].Blocks = h.Absent.And(p.Blocks)
		}
	}
	return wants, nil
}

func (f *filler) enqueue(queue chan<- store.Content, w store.Want, names []record.Seal, plain []byte) error {
	var b []byte
	select {
	case b = <-f.spare:
	default:
	}
	b = slices.Grow(b[:0], len(plain)+seal.Spare)
	c, err := f.s.reseal(b[:cap(b)], w, names, plain, f.keys)
	if err == nil {
		queue <- c
	}
	return err
}

// writeAll empties the queue, also after an error. A checkpoint that is due comes first, while that fills.
func (f *filler) writeAll(from *pack.Info, queue <-chan store.Content) (err error) {
	if f.to.Counts().UnsavedBytes >= unsaved {
		err = f.save()
	}
	for c := range queue {
		if err == nil {
			err = f.write(from, c)
		}
		f.spare <- c.Data
	}
	return err
}

func (f *filler) write(from *pack.Info, c store.Content) error {
	filled, err := f.to.FillSealed(c)
	if err == nil && filled.Blocks != len(c.Seals) {
		err = fmt.Errorf("%w: pack %v has blocks of blob %d that are newer than the snapshot",
			pack.ErrDamaged, from.ID, c.Blob)
	}
	return err
}

// reseal makes content, in dst, of those of some blocks that are wanted. Each has the checksum that the
// volume had.
func (s *Snapshot) reseal(dst []byte, w store.Want, names []record.Seal, data []byte, keys *seal.Keys,
) (store.Content, error) {
	c := store.Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: w.Last, Blocks: w.Blocks,
		Seals: make([]record.Seal, 0, w.Blocks.Count()), Data: dst[:w.Bytes()]}
	for i, was := range names {
		if !w.Blocks.Has(was.Block) {
			continue
		}
		block, stored := data[i*record.BlockSize:][:record.BlockSize], dst[len(c.Seals)*record.BlockSize:]
		c.Seals = append(c.Seals, was)
		if err := s.resealBlock(&c.Seals[len(c.Seals)-1], stored, block, keys); err != nil {
			return c, err
		}
	}
	return c, nil
}

// resealBlock checks a block, seals it with keys into dst, and completes its seal.
func (s *Snapshot) resealBlock(name *record.Seal, dst, block []byte, keys *seal.Keys) error {
	was := *name
	if err := checkBlock(s.source.Keys, name, block, dst); err != nil || keys == s.source.Keys {
		return err
	}
	*name = was
	return keys.Block(name, dst, block)
}

// checkBlock seals a block as the old volume did, into dst, and compares the checksums.
func checkBlock(keys *seal.Keys, name *record.Seal, block, dst []byte) error {
	was := *name
	err := keys.Block(name, dst, block)
	if err == nil && name.CRC != was.CRC {
		err = fmt.Errorf("%w: blob %d block %d is not what the volume had", pack.ErrDamaged, was.Origin, was.Block)
	}
	return err
}

// saltOf reads the value of an incarnation's key.
func saltOf(i record.Incarnation, value []byte) ([]byte, error) {
	if len(value) != 8+seal.SaltSize {
		return nil, fmt.Errorf("%w: no salt of incarnation %d", pack.ErrDamaged, i)
	}
	return value[8:], nil
}
