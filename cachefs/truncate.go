package cachefs

import (
	"errors"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// chunksPerRecord is the maximum number of chunks that one record of a truncate or delete frees.
const chunksPerRecord = 512

// setAttrSize implements SetAttr with a new size. A truncate that frees many chunks writes one
// record that sets the size and marks the inode as an orphan, followed by bounded records that free
// the chunks. After a crash in between, finishOrphans completes the truncate before the file is
// accessible.
func (fs *FS) setAttrSize(caller *Caller, ino meta.Ino, in meta.Inode, s SetAttr, response []byte) (Attr, error) {
	if in.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		return Attr{}, syscall.EISDIR
	}
	if in.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return Attr{}, syscall.EINVAL
	}
	if *s.Size > MaxFileSize {
		return Attr{}, syscall.EFBIG
	}
	in, err := fs.beforeGrowth(ino, in, *s.Size)
	if err != nil {
		return Attr{}, err
	}
	c := fs.begin(caller)
	changed := in.Size != *s.Size
	if *s.Size <= in.Size { // as on ext4, only growth keeps the space that is reserved past the end
		if err := c.release(ino, *s.Size, MaxFileSize); err != nil {
			return Attr{}, err
		}
	}
	more, err := c.resize(ino, &in, *s.Size)
	if err != nil {
		return Attr{}, err
	}
	if err := c.applyAttr(ino, &in, s); err != nil {
		return Attr{}, err
	}
	if changed && s.Mtime == nil {
		in.Mtime = c.now
	}
	c.setInode(ino, in)
	if more && in.Nlink > 0 { // an unlinked file already has an orphan marker and keeps it
		c.set(meta.OrphanKey(ino), []byte{byte(meta.OrphanTruncated)})
	}
	if err := c.commit(response); err != nil {
		return Attr{}, err
	}
	if !more {
		return fs.attr(ino, in), nil
	}
	after, err := fs.freePastEOF(ino, false)
	// The size is already correct, so report success. The remaining chunks are freed when the disk
	// has space again.
	if errors.Is(err, syscall.ENOSPC) {
		fs.unfinished[ino] = true
		fs.reaper.retryLater(ino, false)
		return fs.attr(ino, in), nil
	}
	return fs.attr(ino, after), err
}

// resize changes a file's size and frees the first chunks past the new size. more reports whether
// chunks remain to be freed.
func (c *change) resize(ino meta.Ino, in *meta.Inode, size uint64) (more bool, err error) {
	if in.Flags&meta.FlagInline != 0 || in.Size == 0 && in.Blocks == 0 && size <= InlineMax {
		if size <= InlineMax && (size <= in.Size || !c.firstBlockReserved(ino)) {
			return false, c.resizeInline(ino, in, size)
		}
		if err := c.spill(ino, in); err != nil {
			return false, err
		}
	}
	if size < in.Size {
		if err := c.zeroTail(ino, in, size); err != nil {
			return false, err
		}
		if more, err = c.freeChunks(ino, in, chunks(size)); err != nil {
			return false, err
		}
	}
	in.Size = size
	return more, nil
}

// chunks returns the number of chunks that a file of the given size spans.
func chunks(size uint64) uint64 { return (size + record.ChunkSize - 1) / record.ChunkSize }

func (c *change) resizeInline(ino meta.Ino, in *meta.Inode, size uint64) error {
	var old []byte
	if in.Flags&meta.FlagInline != 0 {
		var err error
		if old, err = c.inline(ino); err != nil {
			return err
		}
	}
	b := make([]byte, size)
	copy(b, old)
	if err := c.use(int64(size) - int64(len(old))); err != nil {
		return err
	}
	c.set(meta.InlineKey(ino), b)
	in.Size = size
	in.Flags |= meta.FlagInline
	return nil
}

// zeroTail zeroes the bytes from size to the end of their block, and punches the remaining blocks
// of that chunk.
func (c *change) zeroTail(ino meta.Ino, in *meta.Inode, size uint64) error {
	if size%record.ChunkSize == 0 {
		return nil
	}
	return c.punchChunk(chunkID{ino, size / record.ChunkSize}, in, size%record.ChunkSize, record.ChunkSize)
}

// punchChunk makes the byte range [from, to) of a chunk read as zeros. Whole blocks become holes,
// and partial blocks are overwritten with zeros.
func (c *change) punchChunk(id chunkID, in *meta.Inode, from, to uint64) error {
	ch, err := c.chunk(id)
	if err != nil || ch.Blob == 0 {
		return err
	}
	zero := func(a, b uint64) error { // [a, b) must lie within one block
		if block := uint32(a / record.BlockSize); a == b || !ch.Blocks.Has(block) {
			return nil
		}
		if err := c.writeChunk(id, in, a, make([]byte, b-a)); err != nil {
			return err
		}
		ch, err = c.chunk(id)
		return err
	}
	first, last := (from+record.BlockSize-1)/record.BlockSize, to/record.BlockSize
	if first > last {
		return zero(from, to)
	}
	if err := zero(from, first*record.BlockSize); err != nil {
		return err
	}
	if err := zero(last*record.BlockSize, to); err != nil {
		return err
	}
	return c.punchBlocks(id, &ch, in, uint32(first), uint32(last))
}

// punchBlocks turns the blocks [first, last) into holes. If no data remains in the chunk, its blob
// is freed.
func (c *change) punchBlocks(id chunkID, ch *meta.Chunk, in *meta.Inode, first, last uint32) error {
	freed, p := uint64(0), c.reservation(id.ino)
	for i := first; i < last; i++ {
		if ch.Blocks.Has(i) {
			ch.Blocks.Clear(i)
			freed++
			if p != nil && p.has(id.index*record.ChunkBlocks+uint64(i)) {
				c.consumeReserved(p, -1)
			}
		}
	}
	if freed == 0 {
		return nil
	}
	in.Blocks -= freed
	if err := c.use(-int64(freed) * record.BlockSize); err != nil {
		return err
	}
	if ch.Blocks.IsZero() {
		c.rec.Ops = append(c.rec.Ops, record.BlockOp{Kind: record.FreeBlob, Blob: ch.Blob})
		c.deleteChunk(id)
		return nil
	}
	ch.Last = c.last()
	c.rec.Ops = append(c.rec.Ops, record.BlockOp{Kind: record.PunchBlocks, Blob: ch.Blob, First: first, Count: last - first})
	c.setChunk(id, *ch)
	return nil
}

// freeChunks frees a file's chunks starting at index from, up to chunksPerRecord of them.
func (c *change) freeChunks(ino meta.Ino, in *meta.Inode, from uint64) (more bool, err error) {
	if in.Blocks == 0 {
		return false, nil
	}
	lower, upper := meta.ChunkKey(ino, from), meta.ChunkKey(ino+1, 0)
	n := 0
	err = c.fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		if n == chunksPerRecord {
			more = true
			return false, nil
		}
		n++
		ch, err := meta.DecodeChunk(value)
		if err != nil {
			return false, err
		}
		return true, c.punchBlocks(chunkID{ino, meta.ChunkIndex(key)}, &ch, in, 0, record.ChunkBlocks)
	})
	return more, err
}

// freePastEOF frees all chunks past the end of a file, in records of bounded size. If remove is
// true, it frees all chunks and deletes the inode. fs.changeMu must be held.
func (fs *FS) freePastEOF(ino meta.Ino, remove bool) (meta.Inode, error) {
	for {
		in, err := fs.view.inode(ino)
		if err != nil {
			return in, err
		}
		c := fs.begin(&Caller{})
		from := chunks(in.Size)
		if remove {
			from = 0
			if err := c.release(ino, 0, MaxFileSize); err != nil {
				return in, err
			}
		}
		more, err := c.freeChunks(ino, &in, from)
		if err != nil {
			return in, err
		}
		switch {
		case more:
			c.setInode(ino, in)
		case remove:
			if err := c.removeInode(ino, &in); err != nil {
				return in, err
			}
		default:
			if in.Nlink > 0 {
				c.delete(meta.OrphanKey(ino))
			}
			c.setInode(ino, in)
		}
		if err := c.commit(nil); err != nil || !more {
			return in, err
		}
	}
}

// hasChunksPastEOF reports whether a file still has chunks past its end. FS.mu must be held.
func (v *view) hasChunksPastEOF(ino meta.Ino) (found bool, err error) {
	in, err := v.inode(ino)
	if err != nil {
		return false, err
	}
	lower, upper := meta.ChunkKey(ino, chunks(in.Size)), meta.ChunkKey(ino+1, 0)
	err = v.scan(lower, upper, func(_, _ []byte) (bool, error) {
		found = true
		return false, nil
	})
	return found, err
}

// removeInode deletes an inode with its inline data, extended attributes and orphan marker. The
// inode's chunks must already be freed.
func (c *change) removeInode(ino meta.Ino, in *meta.Inode) error {
	if in.Flags&meta.FlagInline != 0 {
		if err := c.use(-int64(in.Size)); err != nil {
			return err
		}
		c.delete(meta.InlineKey(ino))
	}
	var err error
	if in.Flags&meta.FlagPlain == 0 {
		lower, upper := meta.XattrRange(ino)
		err = c.fs.view.scan(lower, upper, func(key, _ []byte) (bool, error) {
			c.delete(append([]byte{}, key...))
			return true, nil
		})
	}
	c.delete(meta.OrphanKey(ino))
	c.deleteInode(ino)
	return err
}
