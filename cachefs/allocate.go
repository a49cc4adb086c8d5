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

// Whence values for Seek, as in lseek(2).
const (
	SeekData = 3
	SeekHole = 4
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
	if err := fs.punch(caller, ino, off, end, grows); err != nil || off < end && !grows {
		return err
	}
	return fs.finishAllocation(caller, ino, mode, off, n)
}

// finishAllocation writes the last record of a fallocate call. It reserves the range of a plain
// allocation, and sets the file's size and times. fs.changeMu must be held.
func (fs *FS) finishAllocation(caller *Caller, ino meta.Ino, mode uint32, off, n uint64) error {
	in, err := fs.view.regular(ino)
	if err == nil && mode&FallocKeepSize == 0 {
		in, err = fs.beforeGrowth(ino, in, off+n)
	}
	if err != nil {
		return err
	}
	c := fs.begin(caller)
	if mode == FallocKeepSize || mode == 0 && !staysInline(&in, off+n) {
		if err := c.allocate(ino, off, n); err != nil {
			return err
		}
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
	c := fs.begin(&Caller{})
	if err := c.release(ino, off, end); err != nil || len(c.rec.Muts) == 0 {
		return err
	}
	return c.commit(nil)
}

// reserveZeroed reserves a range that is about to be zeroed, so that it keeps its space although its
// blocks become holes. It writes a separate record and is idempotent. fs.changeMu must be held.
func (fs *FS) reserveZeroed(ino meta.Ino, in *meta.Inode, off, n uint64) error {
	if off+n <= in.Size && staysInline(in, off+n) {
		return nil
	}
	c := fs.begin(&Caller{})
	c.keepsReservations = true
	if err := c.allocate(ino, off, n); err != nil {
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
		missing, scanErr := fs.view.missing(ino, off, n)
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

// missing returns the number of blocks in the byte range [off, off+n) that have no data. FS.mu must
// be held at least for reading.
func (v *view) missing(ino meta.Ino, off, n uint64) (uint64, error) {
	first, last := off/record.BlockSize, (off+n-1)/record.BlockSize
	missing := last - first + 1
	lower, upper := meta.ChunkKey(ino, off/record.ChunkSize), meta.ChunkKey(ino, chunks(off+n))
	err := v.scan(lower, upper, func(key, value []byte) (bool, error) {
		ch, err := meta.DecodeChunk(value)
		start := meta.ChunkIndex(key) * record.ChunkBlocks
		for b := max(first, start); b <= min(last, start+record.ChunkBlocks-1); b++ {
			if ch.Blocks.Has(uint32(b - start)) {
				missing--
			}
		}
		return err == nil, err
	})
	return missing, err
}

// punch makes [off, end) of a file read as zeros, with a bounded number of chunks per record. Only
// the last record of a request carries the request ID. If the request is re-sent before that record
// exists, the whole operation is repeated, which is safe because punching is idempotent. If more is
// true, the caller adds that last record itself.
func (fs *FS) punch(caller *Caller, ino meta.Ino, off, end uint64, more bool) error {
	for off < end {
		in, err := fs.view.inode(ino)
		if err != nil {
			return err
		}
		c := fs.begin(caller)
		if off, err = c.punchRange(ino, &in, off, end); err != nil {
			return err
		}
		c.allocated(ino, &in)
		c.setInode(ino, in)
		if more || off < end {
			c.rec.Unique = 0
		}
		if err := c.commit(nil); err != nil {
			return err
		}
	}
	return nil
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

// Seek returns the offset of the next data or hole at or after off.
func (fs *FS) Seek(ino meta.Ino, off uint64, whence uint32) (uint64, error) {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	in, err := fs.view.regular(ino)
	if err != nil {
		return 0, err
	}
	if whence != SeekData && whence != SeekHole {
		return 0, syscall.EINVAL
	}
	if off >= in.Size {
		return 0, syscall.ENXIO
	}
	if in.Flags&meta.FlagInline != 0 {
		if whence == SeekData {
			return off, nil
		}
		return in.Size, nil
	}
	if whence == SeekData {
		return fs.view.seekData(ino, &in, off)
	}
	return fs.view.seekHole(ino, &in, off)
}

func (v *view) seekData(ino meta.Ino, in *meta.Inode, off uint64) (uint64, error) {
	found := in.Size
	lower, upper := meta.ChunkKey(ino, off/record.ChunkSize), meta.ChunkKey(ino+1, 0)
	err := v.scan(lower, upper, func(key, value []byte) (bool, error) {
		ch, err := meta.DecodeChunk(value)
		if err != nil {
			return false, err
		}
		start := meta.ChunkIndex(key) * record.ChunkSize
		for b := uint32(0); b < record.ChunkBlocks; b++ {
			if at := start + uint64(b)*record.BlockSize; at+record.BlockSize > off && ch.Blocks.Has(b) {
				found = max(at, off)
				return false, nil
			}
		}
		return true, nil
	})
	if err == nil && found >= in.Size {
		err = syscall.ENXIO
	}
	return found, err
}

func (v *view) seekHole(ino meta.Ino, in *meta.Inode, off uint64) (uint64, error) {
	for at := off; at < in.Size; {
		ch, err := v.chunk(chunkID{ino, at / record.ChunkSize})
		if err != nil {
			return 0, err
		}
		start := at - at%record.ChunkSize
		for b := uint32(at % record.ChunkSize / record.BlockSize); b < record.ChunkBlocks; b++ {
			if !ch.Blocks.Has(b) {
				return min(max(start+uint64(b)*record.BlockSize, off), in.Size), nil
			}
		}
		at = start + record.ChunkSize
	}
	return in.Size, nil
}
