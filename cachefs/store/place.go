package store

import (
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// Place writes an operation's data to the arena before its record is in the journal. The journal
// then stores only the slot number, so that large writes reach the disk once. The operation must be
// Fresh, which guarantees that nothing durable refers to these blocks. The caller must call
// SyncPlaced before it treats the record as durable, and must pass the placement to Apply. ENOSPC
// leaves the store unchanged; any other error stops it.
//
// buffer holds the data, and may be nil. The write may still be in flight when Place returns, but it
// survives the death of the process.
func (s *Filler) Place(o *record.BlockOp, buffer *sharedbuf.Buffer) (uint32, error) {
	slot, err := s.blobs.slotOf(s.arena, o.Blob, o.Count == record.ChunkBlocks)
	if err == nil {
		err = s.place(slot, o, buffer)
		s.arena.placed.add(slot)
	}
	if err != nil && !isNoSpace(err) {
		err = s.fail(err)
	}
	return slot, err
}

// asyncSpace is the free disk space below which Place waits for each write. A write that runs out of
// space after Place has returned stops the store.
const asyncSpace = 1 << 30

func (s *Filler) place(slot uint32, o *record.BlockOp, buffer *sharedbuf.Buffer) error {
	if o.Count == record.ChunkBlocks && s.arena.async != nil {
		if usage, err := s.cfg.FS.GetDiskUsage(s.cfg.Dir); err == nil && usage.AvailBytes >= asyncSpace {
			if started, err := s.arena.startPlacing(slot, o.Data, buffer); started || err != nil {
				return err
			}
		}
	}
	return s.arena.place(slot, o.First, o.Data, false)
}

// slotOf returns a blob's slot, and reserves one if the blob has none.
func (c *blobCache) slotOf(a *arena, id record.BlobID, whole bool) (uint32, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slot, ok := c.reserved[id]; ok {
		return slot, nil
	}
	b, err := c.get(id, 0, 0)
	if err != nil {
		return 0, err
	}
	if b != nil {
		return b.slot, nil
	}
	slot := a.allocate(whole)
	c.reserved[id] = slot
	return slot, nil
}

// Adopt reserves the slots of the data that a previous process placed. It must be called before
// those records are applied. entries holds log entries, and records that have no log index yet
// (index 0). Entries that the metadata already includes are skipped.
func (s *Filler) Adopt(entries []Entry) error {
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	slots := map[uint32]bool{}
	for _, e := range entries {
		for _, p := range e.Placed {
			if e.Index != 0 && e.Index <= s.opened {
				continue
			}
			id := e.Record.Ops[p.Op].Blob
			b, err := s.blobs.get(id, 0, 0)
			if err != nil {
				return err
			}
			if have, ok := s.blobs.reserved[id]; ok && have != p.Slot || b != nil && b.slot != p.Slot {
				return fmt.Errorf("%w: blob %d has data in arena slot %d and in a second slot", ErrCorrupt, id, p.Slot)
			}
			slots[p.Slot] = true
			if b == nil {
				s.blobs.reserved[id] = p.Slot
			}
		}
	}
	s.arena.adopt(slots)
	return nil
}

// SyncPlaced makes the data of all earlier calls to Place durable. Calls must be serialized.
func (s *Filler) SyncPlaced() error { return s.syncArena(s.arena.syncPlaced) }

// syncArena runs a sync of the arena, and stops the store if it fails.
func (s *Filler) syncArena(sync func() error) error {
	if err := s.failure(); err != nil {
		return err
	}
	if err := sync(); err != nil {
		return s.fail(errors.Join(errors.New("sync placed content"), err))
	}
	return nil
}

// Placed reads the data that Place wrote for o, and verifies its checksums.
func (s *Filler) Placed(slot uint32, o *record.BlockOp) ([]byte, error) {
	b := make([]byte, int(o.Count)*record.BlockSize)
	if err := s.arena.read(slot, o.First, b); err != nil {
		return nil, err
	}
	for i := range o.Seals {
		if record.Checksum(b[i*record.BlockSize:(i+1)*record.BlockSize]) != o.Seals[i].CRC {
			return nil, fmt.Errorf("checksum mismatch: arena slot %d changed after blob %d was written to it", slot, o.Blob)
		}
	}
	return b, nil
}

// Opened returns the log index that the metadata had applied when the store was opened.
func (s *Store) Opened() record.Index { return s.opened }
