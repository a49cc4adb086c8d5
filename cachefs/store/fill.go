package store

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
	"github.com/remora-storage/remora/disk"
)

// ErrForged means that data from a peer was rejected because it does not match its seals or belongs
// to a different blob or block.
var ErrForged = errors.New("data from a peer failed its integrity check")

// Filled reports what Fill did with the blocks of a Content.
type Filled struct {
	Blocks int // absent or evicted blocks that were stored
	Healed int // corrupt blocks that were repaired
	Newer  int // blocks rejected because their record is not applied here yet; retry later
}

// Filler is the part of a Store that finds its missing blocks, and stores those that peers or the bucket provide.
type Filler struct {
	*Store
	incomplete atomic.Bool // set after Install, while blocks may be absent
}

// Fill stores blocks received from a peer. It stores absent blocks, and replaces corrupt or evicted
// blocks if the seal is unchanged. Intact local blocks are kept. Fill returns ErrBehind if the blob
// has changed locally since the data was sent, and ErrForged if the data fails verification.
//
// The blocks are readable when Fill returns and durable after the next checkpoint. They are not
// recorded in Pebble before the arena is synced, because a power cut could lose them and the log
// could not restore them.
//
// A stored block is current for two reasons. The sender's data is at or after the blob's last local
// change, so it includes every locally applied write to the block. And the record named in the
// block's seal is not after that change, so no record that only the sender has applied has modified
// the block.
func (s *Filler) Fill(c Content) (Filled, error) {
	if err := s.verify(&c); err != nil {
		return Filled{}, err
	}
	return s.FillSealed(c)
}

// FillSealed is like Fill but skips verification. It is for blocks that this process has just
// encrypted with the store's keys.
func (s *Filler) FillSealed(c Content) (Filled, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	return s.fillIfCurrent(&c, nil)
}

// Fetched is a peer's response to a Want. FillAll sets Filled and Err.
type Fetched struct {
	Want    Want // as returned by Missing of the same Store
	Content Content
	Filled  Filled
	Err     error
}

// FillAll is like Fill for each element, with two differences that let a rebuild finish under write
// load. It waits for Apply only once. And it accepts a blob that has changed locally since it was
// requested: Apply makes every block that it writes present, so the blocks that are still absent
// have not changed.
func (s *Filler) FillAll(batch []Fetched) {
	for i := range batch {
		batch[i].Err = s.verify(&batch[i].Content)
	}
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	for i := range batch {
		if f := &batch[i]; f.Err == nil {
			f.Filled, f.Err = s.fillIfCurrent(&f.Content, &f.Want)
		}
	}
}

// fillIfCurrent stores verified blocks, unless they are older than the local blob and than the
// request, which may be nil. applyMu must be held.
func (s *Filler) fillIfCurrent(c *Content, request *Want) (Filled, error) {
	if err := s.failure(); err != nil {
		return Filled{}, err
	}
	if s.arena.replaying() {
		return Filled{}, errors.New("cannot store fetched blocks while the log is being replayed")
	}
	row, err := s.db.row(c.Ino, c.Chunk)
	if err != nil || row.Blob != c.Blob || c.Blob == 0 {
		return Filled{}, err // the blob was freed after it was requested
	}
	asRequested := request != nil && request.Blob == c.Blob && atOrBefore(request.Last, c.Last)
	if !asRequested && !atOrBefore(row.Last, c.Last) {
		return Filled{}, fmt.Errorf("%w: received data is at epoch/seq %d/%d, but the local blob is at %d/%d",
			ErrBehind, c.Last.Epoch, c.Last.Seq, row.Last.Epoch, row.Last.Seq)
	}
	return s.fill(c, &row)
}

// verify checks the location, checksum and authentication tag of every block in c.
func (s *Filler) verify(c *Content) error {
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
				continue // the block is from an unknown incarnation, so fill will reject it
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

// fill selects the blocks of c that should be stored, and stores them. applyMu must be held.
func (s *Filler) fill(c *Content, row *Want) (f Filled, err error) {
	b, err := s.blobs.pin(c.Blob)
	if err != nil {
		return f, err
	}
	defer func() { s.blobs.unpin(b) }()
	var have, bad, sealed meta.Bitmap
	if b != nil {
		have, sealed = b.resident(), b.have()
		if bad, err = s.Scrubber.findBad(c.Blob, b, have.And(c.Blocks).And(row.Blocks)); err != nil {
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

// fillArena writes blocks to the blob's slot, and allocates a slot if necessary. It does not wait
// for free space. Corrupt blocks are punched before they are rewritten (see disk.Harden).
func (s *Filler) fillArena(c *Content, row *Want, b *blob, take, bad meta.Bitmap) (*blob, error) {
	made := b == nil
	if made {
		b = s.newBlob(row, take.Count() == record.ChunkBlocks)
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
			if err == nil && made && take == row.Blocks && take.Count() < record.ChunkBlocks {
				err = s.arena.preallocate(b.slot, blocks[i], uint32(n))
			}
			if err == nil {
				err = s.arena.fill(b.slot, blocks[i], c.Data[i*record.BlockSize:(i+n)*record.BlockSize], c.Awaited)
			}
			if err != nil {
				if !isNoSpace(err) {
					err = s.fail(err)
				}
				return nil, err // a new slot stays reserved for the next writer of this blob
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

// newBlob reserves a slot for a chunk of which this replica has no part, and returns an empty blob
// that is not in the cache yet. whole means that the slot will be written in full.
func (s *Filler) newBlob(row *Want, whole bool) *blob {
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	slot, reserved := s.blobs.reserved[row.Blob]
	if !reserved {
		slot = s.arena.allocate(whole)
		s.blobs.reserved[row.Blob] = slot
	}
	return &blob{slot: slot, last: row.Last, loaded: sealfile.AllGroups, pinned: true}
}

// fillBlob updates the blob's in-memory state so that the blocks that fillArena wrote become
// readable.
func (s *Filler) fillBlob(c *Content, b *blob, take, bad meta.Bitmap) {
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

// SaveFilled releases the memory that filled blocks use: it syncs the arena and records the blocks
// in Pebble. It is cheaper than a checkpoint because it does not flush Pebble, so the blocks are
// not durable yet.
func (s *Filler) SaveFilled() error {
	s.arena.writeback.Drain()
	if err := s.syncArena(s.arena.sync); err != nil { // writes most of the data without blocking Apply
		return err
	}
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.db.admit(); err != nil {
		return err
	}
	err := s.arena.sync()
	if err == nil {
		err = s.blobs.saveFilled()
	}
	if err != nil {
		return s.fail(fmt.Errorf("save fetched blocks: %w", err))
	}
	return nil
}

// saveFilled records the filled blocks in Pebble. The arena must have been synced since they were
// written, and Store.applyMu must be held.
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
		b.dirty |= groupsWith(b.filled)
		b.present, b.filled, b.returned = b.have(), meta.Bitmap{}, meta.Bitmap{}
		if err := b.saveEvicted(batch, id, nil); err != nil {
			return err
		}
		c.fileChanges(id, b, false)
		buf = b.append(buf[:0])
		if err := batch.Set(residencyKey(id), buf, nil); err != nil {
			return err
		}
		var err error
		if buf, err = b.saveSeals(batch, id, buf); err != nil {
			return err
		}
	}
	if err := c.db.commit(batch); err != nil {
		return err
	}
	c.saves++
	for _, b := range c.filled {
		b.dirty, b.pinned = 0, false
	}
	clear(c.filled)
	c.unsaved = 0
	return nil
}
