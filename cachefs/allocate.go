package cachefs

import (
	"errors"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Mode flags for Fallocate, with the values of fallocate(2).
const (
	FallocKeepSize  = 0x01
	FallocPunchHole = 0x02
	FallocZeroRange = 0x10
)

// Fallocate implements fallocate(2). A plain allocation writes no data: it checks that the disk has
// enough free space and then reserves that space within the volume's size limit.
func (fs *FS) Fallocate(caller *Caller, ino meta.Ino, mode uint32, off, n uint64) error {
	if mode&(FallocPunchHole|FallocZeroRange) != 0 {
		fs.preloadEdge(ino, off)
		fs.preloadEdge(ino, off+n)
	}
	for f := (fetcher{fs: fs, caller: caller}); ; {
		err := fs.fallocate(caller, ino, mode, off, n)
		if err != nil {
			if err = f.fetch(err); err == nil {
				continue
			}
		}
		return err
	}
}

func (fs *FS) fallocate(caller *Caller, ino meta.Ino, mode uint32, off, n uint64) error {
	if n == 0 {
		return syscall.EINVAL
	}
	if off > MaxFileSize || n > MaxFileSize-off {
		return syscall.EFBIG
	}
	if err := fs.checkSpaceToAllocate(ino, mode, off, n); err != nil {
		return err
	}
	fs.changeMu.Lock()
	defer fs.changeMu.Unlock()
	if err := fs.claim(ino); err != nil {
		return err
	}
	in, err := fs.view.regular(ino)
	if err != nil {
		return err
	}
	switch mode {
	case 0, FallocKeepSize:
		return fs.finishAllocation(caller, ino, mode, off, n)
	case FallocPunchHole | FallocKeepSize:
		err = fs.releaseHole(ino, off, off+n, in.Size)
	case FallocZeroRange, FallocZeroRange | FallocKeepSize:
		err = fs.reserveZeroed(ino, &in, off, n)
	default:
		return syscall.EOPNOTSUPP
	}
	if err != nil {
		return err
	}
	grows := mode&FallocKeepSize == 0 && off+n > in.Size
	end := min(off+n, max(in.Size, off))
	yield := func() error { return fs.yieldFile(ino) }
	if _, err := fs.punch(caller, ino, span{off, end}, grows, yield); err != nil || off < end && !grows {
		return err
	}
	return fs.finishAllocation(caller, ino, mode, off, n)
}

// finishAllocation writes the last record of a fallocate call. It reserves the range of a plain
// allocation, and sets the file's size and times. fs.changeMu must be held.
func (fs *FS) finishAllocation(caller *Caller, ino meta.Ino, mode uint32, off, n uint64) error {
	in, err := fs.view.regular(ino)
	var edit reservationEdit
	if err == nil && (mode == FallocKeepSize || mode == 0 && !staysInline(&in, off+n)) {
		if edit, err = fs.planAllocation(ino, off, n, false); err == nil {
			in, err = fs.view.regular(ino)
		}
	}
	if err != nil {
		return err
	}
	c := fs.begin(caller)
	if err := c.allocate(ino, edit); err != nil {
		return err
	}
	if mode&FallocKeepSize == 0 && off+n > in.Size {
		if _, err := c.resize(ino, &in, off+n); err != nil {
			return err
		}
	}
	c.allocated(ino, &in)
	c.setInode(ino, in)
	return c.commit(nil)
}

// staysInline reports whether a file's first end bytes are stored in the metadata once the file
// includes them. They then need no reservation.
func staysInline(in *meta.Inode, end uint64) bool {
	return end <= InlineMax && (in.Flags&meta.FlagInline != 0 || in.Size == 0 && in.Blocks == 0)
}

// releaseHole releases the reserved space in the range [off, end) of a file with the given size. As
// on ext4, a hole ends with the file's last block. releaseHole writes a separate record and is
// idempotent. fs.changeMu must be held.
func (fs *FS) releaseHole(ino meta.Ino, off, end, size uint64) error {
	if _, ok := fs.reservations[ino]; !ok || off >= size {
		return nil
	}
	if end >= size {
		end = size + -size%record.BlockSize
	}
	edit, err := fs.planRelease(ino, off, end)
	if err != nil || len(edit.changed) == 0 {
		return err
	}
	c := fs.begin(&Caller{})
	c.editReservation(ino, edit)
	return c.commit(nil)
}

// reserveZeroed reserves a range that is about to be zeroed, so that it keeps its space although its
// blocks become holes. It writes a separate record and is idempotent. fs.changeMu must be held.
func (fs *FS) reserveZeroed(ino meta.Ino, in *meta.Inode, off, n uint64) error {
	if off+n <= in.Size && staysInline(in, off+n) {
		return nil
	}
	edit, err := fs.planAllocation(ino, off, n, true)
	if err != nil {
		return err
	}
	c := fs.begin(&Caller{})
	c.keepsReservations = true
	if err := c.allocate(ino, edit); err != nil {
		return err
	}
	return c.commit(nil)
}

// allocated updates the timestamps of a file that fallocate changed, and clears its set-ID bits
// unless the caller may keep them.
func (c *change) allocated(ino meta.Ino, in *meta.Inode) {
	if c.fs.losesSetID(c.caller, ino, in) {
		c.killSuidGid(in, false)
	}
	in.Mtime, in.Ctime = c.now, c.now
}

// checkSpaceToAllocate checks that the disk has free space for the blocks that a plain allocation
// would add, or for the file growth that any other mode causes. fs.mu must not be held.
func (fs *FS) checkSpaceToAllocate(ino meta.Ino, mode uint32, off, n uint64) error {
	fs.mu.RLock()
	in, err := fs.view.inode(ino)
	fs.mu.RUnlock()
	switch {
	case err != nil:
		return err
	case mode&^FallocKeepSize == 0:
		err := fs.cfg.Log.Room(int64(n))
		if !errors.Is(err, syscall.ENOSPC) {
			return err
		}
		fs.mu.RLock()
		missing, scanErr := fs.readScanner().missing(ino, blocksOf(off, n))
		fs.mu.RUnlock()
		if scanErr != nil || missing == 0 && off+n <= in.Size {
			// A file that already has all blocks in the range and does not grow needs no space.
			return scanErr
		}
		return fs.cfg.Log.Room(int64(missing * record.BlockSize))
	case mode&FallocKeepSize == 0:
		return fs.checkSpaceToGrow(ino, off+n)
	}
	return nil
}

// punch makes a range of a file read as zeros, calls yield between its steps, and returns the number
// of bytes freed. Only the last record of a request carries the request ID. If the request is re-sent
// before that record exists, the whole operation is repeated, which is safe because punching is
// idempotent. If more is true, the caller adds that last record itself.
func (fs *FS) punch(caller *Caller, ino meta.Ino, hole span, more bool, yield func() error) (freed uint64, _ error) {
	for off := hole.from; off < hole.to; {
		if off > hole.from {
			if err := yield(); err != nil {
				return freed, err
			}
		}
		in, err := fs.view.inode(ino)
		if err != nil {
			return freed, err
		}
		c, used := fs.begin(caller), fs.counters.Used
		if off, err = c.punchRange(ino, &in, off, hole.to); err != nil {
			return freed, err
		}
		c.allocated(ino, &in)
		c.setInode(ino, in)
		if more || off < hole.to {
			c.rec.Unique = 0
		}
		if err := c.commitStep(nil); err != nil {
			return freed, err
		}
		freed += used - fs.counters.Used
	}
	return freed, nil
}

// punchRange makes as much of [off, end) read as zeros as fits in one record, and returns the
// offset that it reached. The range must not extend past EOF. Only chunks with data are visited, so
// holes of any size cost nothing.
func (c *change) punchRange(ino meta.Ino, in *meta.Inode, off, end uint64) (uint64, error) {
	if off >= end {
		return end, nil
	}
	if in.Flags&meta.FlagInline != 0 {
		return end, c.write(ino, in, off, make([]byte, end-off))
	}
	var indexes []uint64
	lower, upper := meta.ChunkKey(ino, off/record.ChunkSize), meta.ChunkKey(ino, chunks(end))
	err := c.fs.view.scan(lower, upper, func(key, _ []byte) (bool, error) {
		indexes = append(indexes, meta.ChunkIndex(key))
		return len(indexes) <= chunksPerRecord, nil
	})
	if err != nil {
		return 0, err
	}
	upTo := end
	// The rest of the last block is already zero, so the whole block can be freed.
	if end == in.Size {
		upTo += -end % record.BlockSize
	}
	if len(indexes) > chunksPerRecord {
		end = indexes[chunksPerRecord] * record.ChunkSize
		indexes = indexes[:chunksPerRecord]
	}
	for _, index := range indexes {
		start := index * record.ChunkSize
		from, to := max(off, start)-start, min(upTo, start+record.ChunkSize)-start
		if err := c.punchChunk(chunkID{ino, index}, in, from, to); err != nil {
			return 0, err
		}
	}
	return end, nil
}
