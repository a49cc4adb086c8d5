package store

import (
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// freed is a slot that a record freed, or a range of blocks that a record punched.
type freed struct {
	at    record.Index
	slot  uint32
	blob  record.BlobID // the blob of a punched range; 0 if the whole slot was freed
	first uint32
	count uint32 // for a whole slot, the number of its blocks that may use disk space
}

// freedSpace is what records have freed in the arena, until a slot becomes warm or a range is
// released to the disk.
type freedSpace struct {
	pending       []freed                       // waiting for a checkpoint
	pendingBlocks int64                         // the sum of their counts
	punched       map[record.BlobID]meta.Bitmap // the blocks of the ranges in pending

	due       map[record.BlobID]meta.Bitmap // punched blocks that may be released
	dueBlocks int64
	order     []record.BlobID // the blobs in due, oldest first; some may have left it

	// owed is the number of blocks by which the arena has grown, less those released, since the
	// surplus was last within maxSurplus.
	owed int64
}

func newFreedSpace() freedSpace {
	return freedSpace{punched: map[record.BlobID]meta.Bitmap{}, due: map[record.BlobID]meta.Bitmap{}}
}

// add queues a slot or a range until a checkpoint covers the record that freed it.
func (s *freedSpace) add(f freed) {
	s.pending = append(s.pending, f)
	s.pendingBlocks += int64(f.count)
	if f.blob != 0 {
		s.punched[f.blob] = s.punched[f.blob].Or(meta.BitmapOf(f.first, f.count))
	}
}

// addBlob queues the slot of a blob that had the given blocks. The slot takes over the blob's ranges.
func (s *freedSpace) addBlob(at record.Index, id record.BlobID, slot uint32, blocks meta.Bitmap) {
	blocks = blocks.Or(s.punched[id]).Or(s.removeDue(id))
	s.add(freed{at: at, slot: slot, count: uint32(blocks.Count())})
}

// take makes the ranges that were freed at or below a checkpoint due, and removes and returns such
// slots. Only those may be reused.
//
// Earlier reuse would be unsafe for placed data, which the journal refers to but does not contain
// (docs/decisions/0009): replaying an older record of the freed blob would overwrite the new blob.
// Data that the journal contains would survive, provided that the log extends to every applied
// index. To see why, let C be the checkpoint, P be Pebble's index after a crash, and D be the end
// of the recovered log. Consider a block that is live at D and was last written by record j into
// the slot of blob B:
//
//   - If j > C, replay rewrites the whole block, and nothing overwrites it later in the replay.
//     Each blob at P has its own slot, and a blob created after P gets a slot that is free at P or
//     is freed by an earlier replayed record.
//   - If j <= C, the block was durable at C. B is live at D, so its slot was never freed or
//     reassigned.
//
// The log can end below the applied index in one case: the last batch was synced and applied, and
// was then corrupted on disk, which looks like a torn write. A file that this batch removed then
// reappears, and reading it would fail with EIO if its slot had been reused. Waiting for the
// checkpoint keeps that file intact (TestRotInTheLastBatch).
func (s *freedSpace) take(checkpoint record.Index) (slots []freed) {
	all := s.pending
	s.pending, s.pendingBlocks = s.pending[:0], 0
	clear(s.punched)
	for _, f := range all {
		switch {
		case f.at > checkpoint:
			s.add(f)
		case f.blob == 0:
			slots = append(slots, f)
		default:
			s.addDue(f.blob, meta.BitmapOf(f.first, f.count))
		}
	}
	return slots
}

func (s *freedSpace) addDue(id record.BlobID, blocks meta.Bitmap) {
	before, listed := s.due[id]
	if !listed {
		s.order = append(s.order, id)
	}
	s.due[id] = before.Or(blocks)
	s.dueBlocks += int64(blocks.Without(before).Count())
}

func (s *freedSpace) removeDue(id record.BlobID) meta.Bitmap {
	blocks := s.due[id]
	delete(s.due, id)
	s.dueBlocks -= int64(blocks.Count())
	return blocks
}

// nextDue removes and returns the blocks of the blob that has been due the longest. There must be one.
func (s *freedSpace) nextDue() (id record.BlobID, blocks meta.Bitmap) {
	for blocks.IsZero() {
		id, s.order = s.order[0], s.order[1:]
		blocks = s.removeDue(id)
	}
	return id, blocks
}
