package cachefs

import (
	"errors"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// setAttrSize implements SetAttr with a new size, for a claimed file. A truncate that frees many
// chunks writes one record that sets the size and marks the inode as an orphan, and then frees the
// other chunks in steps. After a crash in between, the reaper or the next claim continues.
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
	var release reservationEdit
	var err error
	if *s.Size <= in.Size { // as on ext4, only growth keeps the space that is reserved past the end
		if release, err = fs.planRelease(ino, *s.Size, MaxFileSize); err == nil {
			in, err = fs.view.inode(ino)
		}
		if err != nil {
			return Attr{}, err
		}
	}
	c := fs.begin(caller)
	c.editReservation(ino, release)
	changed := in.Size != *s.Size
	next, err := c.resize(ino, &in, *s.Size)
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
	if next != 0 && in.Nlink > 0 { // an unlinked file already has an orphan marker and keeps it
		c.set(meta.OrphanKey(ino), []byte{byte(meta.OrphanTruncated)})
	}
	if err := c.commitStep(response); err != nil || next == 0 {
		return fs.attr(ino, in), err
	}
	fs.unfinished[ino] = next
	return fs.finishTruncate(ino)
}

// finishTruncate runs the steps that follow the first record of a truncate.
func (fs *FS) finishTruncate(ino meta.Ino) (Attr, error) {
	err := fs.yieldFile(ino)
	if err == nil {
		err = fs.free(ino, false)
	}
	// The size is already correct, so report success. The remaining chunks are freed when the disk
	// has space again.
	if errors.Is(err, syscall.ENOSPC) {
		fs.reaper.retryLater(ino, false)
	} else if err != nil {
		return Attr{}, err
	}
	in, err := fs.view.inode(ino)
	return fs.attr(ino, in), err
}

// resize changes a file's size and frees the first chunks past the new size. next is like that of
// freeChunks.
func (c *change) resize(ino meta.Ino, in *meta.Inode, size uint64) (next uint64, err error) {
	if in.Flags&meta.FlagInline != 0 || in.Size == 0 && in.Blocks == 0 && size <= InlineMax {
		if size <= InlineMax && (size <= in.Size || !c.firstBlockReserved(ino)) {
			return 0, c.resizeInline(ino, in, size)
		}
		if err := c.spill(ino, in); err != nil {
			return 0, err
		}
	}
	if size < in.Size {
		if err := c.zeroTail(ino, in, size); err != nil {
			return 0, err
		}
		if next, err = c.freeChunks(ino, in, chunks(size)); err != nil {
			return 0, err
		}
	}
	in.Size = size
	return next, nil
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

// freeChunks frees a file's chunks starting at index from, up to chunksPerRecord of them. It returns
// the index of the next chunk to free, or 0 if there is none.
func (c *change) freeChunks(ino meta.Ino, in *meta.Inode, from uint64) (next uint64, err error) {
	if in.Blocks == 0 {
		return 0, nil
	}
	lower, upper := meta.ChunkKey(ino, from), meta.ChunkKey(ino+1, 0)
	n := 0
	err = c.fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		if n == chunksPerRecord {
			next = meta.ChunkIndex(key)
			return false, nil
		}
		n++
		ch, err := meta.DecodeChunk(value)
		if err == nil {
			err = c.punchBlocks(chunkID{ino, meta.ChunkIndex(key)}, &ch, in, 0, record.ChunkBlocks)
		}
		return in.Blocks > 0, err
	})
	return next, err
}
