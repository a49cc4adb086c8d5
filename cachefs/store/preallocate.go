package store

import "github.com/remora-storage/remora/cachefs/record"

// preallocate allocates disk space for blocks that are about to be written. It is meant for all the
// data of a chunk that is not full, such as a small file. The pieces of a larger chunk are left to
// the file system, which keeps them adjacent. A failed allocation is ignored, because the write
// either succeeds without it or reports the error.
//
// ext4 treats the arena as a large file, and reserves 8 MiB of contiguous space around each block
// that it allocates during writeback. Small files use almost none of that space, so they soon
// exhaust the large free ranges, and every further allocation then searches the whole disk. An
// explicit allocation takes only the requested blocks.
func (a *arena) preallocate(slot, first, count uint32) error {
	if err := a.clean(a.direct, slot); err != nil { // a later punch would undo the allocation
		return err
	}
	a.extender.Cover(offset(slot+1, 0))
	_ = a.direct.Preallocate(offset(slot, first), int64(count)*record.BlockSize)
	return nil
}
