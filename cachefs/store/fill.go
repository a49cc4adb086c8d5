package store

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
)

// ErrForged: content of a peer is not what its seals say, or not of the place that it is sent for. It was refused.
var ErrForged = errors.New("data from a peer failed its integrity check")

// Filled is what Fill did with the blocks of a Content.
type Filled struct {
	Blocks int // were absent and are here now
	Healed int // were bad and are good now
	Newer  int // are of a record that is not applied here, and were refused: ask again when it is
}

// Fill takes in content of a peer: blocks that are absent, and bad or evicted ones under the seals that they have here. Blocks that are here and
// good stay as they are. It can be read when Fill returns, and is durable after the next checkpoint: until then Pebble does not hear of it,
// because the arena, which has it, may lose it in a power cut, and no log would bring it back.
// ErrBehind: the blob has changed here since the content was sent. ErrForged: the peer is not to be trusted.
//
// Why a block is right: the sender's content is of the blob's last change here or a later one, so it has every change of the block that was
// applied here. The record that wrote the block is named in its seal, and is not later than the blob's last change here. So no record that
// is applied there and not here has changed the block.
func (s *Store) Fill(c Content) (Filled, error) {
	if err := s.verify(&c); err != nil {
		return Filled{}, err
	}
	return s.FillSealed(c)
}

// FillSealed is Fill for blocks that this process has just sealed with the store's keys: they are not opened.
func (s *Store) FillSealed(c Content) (Filled, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.failure(); err != nil {
		return Filled{}, err
	}
	if s.arena.replaying() {
		return Filled{}, errors.New("cannot store fetched blocks while the log is being replayed")
	}
	row, err := s.db.row(c.Ino, c.Chunk)
	if err != nil || row.Blob != c.Blob || c.Blob == 0 {
		return Filled{}, err // freed since it was asked for
	}
	if !atOrBefore(row.Last, c.Last) {
		return Filled{}, fmt.Errorf("%w: received data is at epoch/seq %d/%d, but the local blob is at %d/%d",
			ErrBehind, c.Last.Epoch, c.Last.Seq, row.Last.Epoch, row.Last.Seq)
	}
	return s.fill(&c, &row)
}

// verify checks and opens every block of content.
func (s *Store) verify(c *Content) error {
	if n := c.Blocks.Count(); len(c.Seals) != n || len(c.Data) != n*record.BlockSize {
		return fmt.Errorf("%w: block response lists %d blocks but has %d checksums and %d bytes",
			ErrMalformed, n, len(c.Seals), len(c.Data))
	}
	blocks := list(c.Blocks)
	return seal.InParts(len(blocks), func(from, to int) error {
		buf := make([]byte, record.BlockSize)
		for i := from; i < to; i++ {
			sl := &c.Seals[i]
			if sl.Origin != c.Blob || sl.Block != blocks[i] {
				return fmt.Errorf("%w: data sent for blob %d block %d belongs to blob %d block %d",
					ErrForged, c.Blob, blocks[i], sl.Origin, sl.Block)
			}
			if _, known, err := s.db.epochOf(sl.Incarnation); err != nil || !known {
				if err != nil {
					return err
				}
				continue // later than anything here: fill refuses it
			}
			copy(buf, c.Data[i*record.BlockSize:])
			if err := s.cfg.Keys.OpenBlock(sl, buf); err != nil {
				return fmt.Errorf("%w: blob %d block %d: %w", ErrForged, c.Blob, blocks[i], err)
			}
		}
		return nil
	})
}

func list(m meta.Bitmap) []uint32 {
	l := make([]uint32, 0, m.Count())
	for i := range uint32(record.ChunkBlocks) {
		if m.Has(i) {
			l = append(l, i)
		}
	}
	return l
}

// fill writes the blocks that are to be taken. applyMu is held.
func (s *Store) fill(c *Content, row *Want) (f Filled, err error) {
	b, err := s.blobs.pin(c.Blob)
	if err != nil {
		return f, err
	}
	defer func() { s.blobs.unpin(b) }()
	var have, bad, sealed meta.Bitmap
	if b != nil {
		have, sealed = b.resident(), b.have()
		if bad, err = s.findBad(c.Blob, b, have.And(c.Blocks).And(row.Blocks)); err != nil {
			return f, err
		}
	}
	take := meta.Bitmap{}
	for i, block := range list(c.Blocks) {
		if !row.Blocks.Has(block) || have.Has(block) && !bad.Has(block) {
			continue
		}
		newer, err := s.db.newer(&c.Seals[i], row.Last)
		if err != nil {
			return f, err
		}
		if newer || sealed.Has(block) && c.Seals[i] != *b.seal(block) {
			f.Newer++
			continue
		}
		take.Set(block)
	}
	if take.IsZero() {
		return f, nil
	}
	made, err := s.fillArena(c, row, b, take, bad)
	if err != nil {
		return f, err
	}
	b = made
	s.fillBlob(c, b, take, bad)
	f.Healed = take.And(bad).Count()
	f.Blocks = take.Count() - f.Healed
	return f, nil
}

// fillArena writes blocks into the blob's slot, a new one if it has none, and does not wait for space. Bad ones are punched first: see disk.Harden.
func (s *Store) fillArena(c *Content, row *Want, b *blob, take, bad meta.Bitmap) (*blob, error) {
	made := b == nil
	if made {
		s.blobs.mu.Lock()
		slot, reserved := s.blobs.reserved[c.Blob]
		if !reserved {
			slot = s.arena.allocate(take.Count() == record.ChunkBlocks)
			s.blobs.reserved[c.Blob] = slot
		}
		s.blobs.mu.Unlock()
		b = &blob{residency: residency{slot: slot, last: row.Last}, loaded: ^uint32(0), pinned: true}
	}
	blocks := list(c.Blocks)
	for i := 0; i < len(blocks); {
		n, punch := 0, false
		for i+n < len(blocks) && blocks[i+n] == blocks[i]+uint32(n) && take.Has(blocks[i+n]) {
			punch = punch || bad.Has(blocks[i+n])
			n++
		}
		if n > 0 {
			var err error
			if punch {
				err = disk.PunchHole(s.arena.direct, offset(b.slot, blocks[i]), int64(n)*record.BlockSize)
			}
			if err == nil {
				err = s.arena.place(b.slot, blocks[i], c.Data[i*record.BlockSize:(i+n)*record.BlockSize], c.Awaited)
			}
			if err != nil {
				if !isNoSpace(err) {
					err = s.fail(err)
				}
				return nil, err // a slot stays reserved, for whoever comes next
			}
		}
		i += max(n, 1)
	}
	if made {
		s.blobs.mu.Lock()
		delete(s.blobs.reserved, c.Blob)
		s.blobs.add(c.Blob, b)
		s.blobs.mu.Unlock()
	}
	return b, nil
}

// fillBlob makes readable what is in the arena.
func (s *Store) fillBlob(c *Content, b *blob, take, bad meta.Bitmap) {
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	s.blobs.blocks.count(b, -1)
	defer s.blobs.blocks.count(b, 1)
	back := take.And(b.evicted)
	b.evicted, b.returned = b.evicted.Without(back), b.returned.Or(back)
	for i, block := range list(c.Blocks) {
		if take.Has(block) && !bad.Has(block) && !back.Has(block) {
			b.setSeal(block, c.Seals[i])
			b.filled.Set(block)
		}
	}
	s.blobs.setBad(c.Blob, s.blobs.bad[c.Blob].Without(take))
	healed := take.And(bad).Count()
	bytes := int64(take.Count()-healed) * record.BlockSize
	if bytes > 0 {
		b.pinned = true
		s.blobs.filled[c.Blob] = b
		s.blobs.unsaved += bytes
		s.counts.filled.Add(bytes - int64(back.Count())*record.BlockSize)
	}
	s.counts.healed.Add(int64(healed))
	if healed > 0 {
		s.cfg.Logger.Info("repaired corrupt blocks with fetched data", "blob", uint64(c.Blob), "blocks", healed)
	}
}

// saveFilled tells Pebble of what was filled. The arena was synced since. applyMu is held.
func (c *blobCache) saveFilled() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.filled) == 0 {
		c.unsaved = 0
		return nil
	}
	batch := c.db.pebble.NewBatch()
	defer batch.Close()
	var buf []byte
	for id, b := range c.filled {
		groups := uint32(0)
		for _, block := range list(b.filled) {
			groups |= 1 << (block / sealGroup)
		}
		b.present, b.filled, b.returned = b.have(), meta.Bitmap{}, meta.Bitmap{}
		if err := b.saveEvicted(batch, id, nil); err != nil {
			return err
		}
		buf = b.append(buf[:0])
		if err := batch.Set(residencyKey(id), buf, nil); err != nil {
			return err
		}
		for g := range b.seals {
			if (groups|b.dirty)&(1<<g) == 0 {
				continue
			}
			buf = b.appendSeals(buf[:0], g)
			if err := batch.Set(sealKey(id, g), buf, nil); err != nil {
				return err
			}
		}
	}
	if err := c.db.commit(batch); err != nil {
		return err
	}
	for _, b := range c.filled {
		b.dirty, b.pinned = 0, false
	}
	clear(c.filled)
	c.unsaved = 0
	return nil
}
