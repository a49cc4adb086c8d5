package store

import "github.com/remora-storage/remora/cachefs/record"

// Preallocate allocates disk space for c if c is all the data of a chunk that is not full, such as
// a small file. FillSealed(c) must follow. A failed allocation is ignored, because the write either
// succeeds without it or reports the error.
//
// ext4 treats the arena as a large file, and reserves 8 MiB of contiguous space around each block
// that it allocates during writeback. Small files use almost none of that space, so they soon
// exhaust the large free ranges, and every further allocation then searches the whole disk. An
// explicit allocation takes only the requested blocks.
func (s *Store) Preallocate(c *Content) error {
	if c.Blob == 0 || c.Blocks.Count() == record.ChunkBlocks {
		return nil
	}
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	// The pieces of a larger chunk are left to the file system, which keeps them adjacent.
	row, err := s.db.row(c.Ino, c.Chunk)
	if err != nil || row.Blob != c.Blob || row.Blocks != c.Blocks {
		return err
	}
	slot, err := s.blobs.slotOf(s.arena, c.Blob, false)
	if err != nil {
		return err
	}
	for first, n := range c.Blocks.Runs() {
		_ = s.arena.direct.Preallocate(offset(slot, first), int64(n)*record.BlockSize)
	}
	return nil
}
