package restore

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
)

// unsaved bytes are filled between two checkpoints: their seals are in memory until then.
const unsaved = 32 << 20

// Fill brings all content that the store lacks, which Install has made and nobody has changed since. keys are the store's; save makes a
// checkpoint. When it returns, everything is here and durable.
func (s *Snapshot) Fill(ctx context.Context, to *store.Store, keys *seal.Keys, save func() error) error {
	s.source.Keys.SaltsFrom(func(i record.Incarnation) ([]byte, error) {
		b, _, err := to.Get(meta.SaltKey(uint32(i)))
		if err != nil {
			return nil, err
		}
		return saltOf(i, b)
	})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := &filler{s: s, to: to, keys: keys}
	next := s.fetch(ctx, len(s.Packs)-1)
	for i := len(s.Packs) - 1; i >= 0; i-- {
		got := <-next
		next = s.fetch(ctx, i-1)
		if got.err == nil {
			got.err = f.take(&s.Packs[i], got.pack)
		}
		if got.err == nil && to.Counts().UnsavedBytes >= unsaved {
			got.err = save()
		}
		if got.err != nil {
			cancel()
			<-next
			return got.err
		}
	}
	if err := save(); err != nil {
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

// fetch gets a pack while the one before is taken in.
func (s *Snapshot) fetch(ctx context.Context, i int) <-chan fetched {
	c := make(chan fetched, 1)
	if i < 0 || s.Packs[i].Blocks == 0 {
		c <- fetched{}
		return c
	}
	go func() {
		b := make([]byte, s.Packs[i].Size)
		_, _, err := s.source.Bucket.Get(ctx, s.source.Volume.Pack(s.Packs[i].ID), b, 0)
		c <- fetched{b, err}
	}()
	return c
}

type filler struct {
	s    *Snapshot
	to   *store.Store
	keys *seal.Keys
}

// take gives the store what it lacks of a pack.
func (f *filler) take(info *pack.Info, whole []byte) error {
	if info.Blocks == 0 {
		return nil
	}
	r, err := pack.NewReader(f.s.source.Volume.Pack(info.ID), f.s.source.Keys, info.Head)
	if err != nil {
		return err
	}
	defer r.Close()
	return r.Parts(whole, func(p *pack.Part, read func() error) error {
		want, err := f.to.Want(p.Ino, p.Chunk, 0, record.ChunkBlocks)
		if err != nil || want.Blob != p.Blob {
			return err // the file was gone at the snapshot
		}
		for i := range want.Blocks {
			want.Blocks[i] &= p.Blocks[i]
		}
		if want.IsZero() {
			return nil
		}
		if err := read(); err != nil {
			return err
		}
		c, err := f.content(p, want)
		if err != nil {
			return err
		}
		filled, err := f.to.Fill(c)
		if err == nil && filled.Blocks != len(c.Seals) {
			err = fmt.Errorf("%w: pack %v has blocks of blob %d that are newer than the snapshot", pack.ErrDamaged, info.ID, p.Blob)
		}
		return err
	})
}

// content is blocks of a part as the store keeps them.
func (f *filler) content(p *pack.Part, want store.Want) (store.Content, error) {
	c := store.Content{Ino: p.Ino, Chunk: p.Chunk, Blob: p.Blob, Last: want.Last, Blocks: want.Blocks}
	c.Data = make([]byte, 0, int(want.Bytes()))
	for i := range p.Seals {
		if want.Blocks.Has(p.Seals[i].Block) {
			c.Seals = append(c.Seals, p.Seals[i])
			c.Data = append(c.Data, p.Data[i*record.BlockSize:(i+1)*record.BlockSize]...)
		}
	}
	return c, seal.InParts(len(c.Seals), func(from, to int) error {
		stored := make([]byte, record.BlockSize+seal.Spare)
		for i := from; i < to; i++ {
			is, block := c.Seals[i], c.Data[i*record.BlockSize:(i+1)*record.BlockSize]
			if err := checkBlock(f.s.source.Keys, is, block, stored); err != nil {
				return err
			}
			if err := f.keys.Block(&is, stored, block); err != nil {
				return err
			}
			c.Seals[i] = is
			copy(block, stored)
		}
		return nil
	})
}

// checkBlock seals a block as the old volume did, into scratch, and compares the checksums.
func checkBlock(keys *seal.Keys, was record.Seal, block, scratch []byte) error {
	again := was
	err := keys.Block(&again, scratch, block)
	if err == nil && again.CRC != was.CRC {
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
