package cachefs

import (
	"errors"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Write writes data at off in a single record and returns the number of bytes written. The write is
// short if the volume is full or the file reaches its maximum size. Write does not retain data, but
// may modify it if caller.Stored is set.
func (fs *FS) Write(caller *Caller, ino meta.Ino, off uint64, data []byte, killSuidgid bool) (int, error) {
	if caller.Stored {
		fs.mappedFiles.stored(ino, off)
	}
	rule := keepSetID
	if killSuidgid {
		rule = clearSetID
	}
	for f := (fetcher{fs: fs, caller: caller}); ; {
		n, err := fs.write(&f, ino, off, data, rule, len(data))
		if err != nil {
			if err = f.fetch(err); err == nil {
				continue
			}
			if caller.Stored && !errors.Is(err, ErrFetchNeeded) {
				fs.recordLostWrite(ino, off, len(data), err)
			}
		}
		return n, err
	}
}

// write implements Write. asked is the length of the original request, of which data is a prefix.
func (fs *FS) write(f *fetcher, ino meta.Ino, off uint64, data []byte, rule setIDRule, asked int) (int, error) {
	caller := f.caller
	if off >= MaxFileSize && len(data) > 0 {
		return 0, syscall.EFBIG
	}
	data = data[:min(uint64(len(data)), record.ChunkSize, MaxFileSize-min(off, MaxFileSize))]
	if caller.Whole && len(data) < asked {
		return 0, syscall.EFBIG
	}
	if err := fs.cfg.Log.Room(int64(len(data))); err != nil {
		return 0, err
	}
	if err := fs.claimForWrite(caller, ino, off, len(data)); err != nil {
		return 0, err
	}
	defer fs.unlockAfterWrite(len(data))
	in, err := fs.view.regular(ino)
	if err == nil && fs.otherKernels(caller) {
		off, data, err = placeSharedWrite(caller, in.Size, off, data)
	}
	if err == nil && len(data) == 0 && caller.Stored {
		return asked, nil
	}
	if err != nil || len(data) == 0 {
		return 0, err
	}
	if caller.Stored {
		fs.keptZero[ino].clear(off, data)
	}
	c := fs.begin(caller)
	c.mayLoad, c.loaded = true, f.loaded
	if hasSetID(&in) && (rule == clearSetID || rule == setIDByCaller && fs.losesSetID(caller, ino, &in)) {
		// For an Unknown caller, only an announcement shows that the kernel's group check failed.
		c.killSuidGid(&in, caller.GID == Unknown && !fs.announced(ino, &in))
	}
	before, response := in, []byte(nil)
	if len(data) < asked {
		response = encodeSizeResponse(len(data))
	}
	err = c.write(ino, &in, off, data)
	if errors.Is(err, syscall.ENOSPC) && !caller.Whole {
		if progress, _ := fs.reaper.freeing(); progress != nil {
			return 0, err // the fetcher waits for the space
		}
		n, errFits := fs.fits(ino, &before, off, len(data))
		if errFits != nil || n == 0 {
			return 0, errors.Join(errFits, err)
		}
		c, in, data, response = fs.begin(caller), before, data[:n], encodeSizeResponse(n)
		err = c.write(ino, &in, off, data)
	}
	if err != nil {
		return 0, err
	}
	in.Mtime, in.Ctime = c.now, c.now
	c.setInode(ino, in)
	if err := c.commit(response); err != nil {
		return 0, err
	}
	return len(data), nil
}

// placeSharedWrite adjusts a client's write to the size of the file, which its kernel may not know.
// Writeback does not extend a file that another client has truncated.
func placeSharedWrite(caller *Caller, size, off uint64, data []byte) (uint64, []byte, error) {
	switch {
	case caller.Stored:
		return off, data[:min(uint64(len(data)), size-min(off, size))], nil
	case !caller.Append:
		return off, data, nil
	case size+uint64(len(data)) > MaxFileSize:
		return 0, nil, syscall.EFBIG
	}
	return size, data, nil
}

// write adds data to the change: as inline data while the file is small, and as blocks otherwise.
func (c *change) write(ino meta.Ino, in *meta.Inode, off uint64, data []byte) error {
	end := off + uint64(len(data))
	if end <= InlineMax && (in.Flags&meta.FlagInline != 0 || in.Size == 0 && in.Blocks == 0) && !c.firstBlockReserved(ino) {
		return c.writeInline(ino, in, off, data)
	}
	if err := c.spill(ino, in); err != nil {
		return err
	}
	for len(data) > 0 {
		id := chunkID{ino, off / record.ChunkSize}
		in0 := off % record.ChunkSize
		n := min(record.ChunkSize-in0, uint64(len(data)))
		if err := c.writeChunk(id, in, in0, data[:n]); err != nil {
			return err
		}
		off, data = off+n, data[n:]
	}
	in.Size = max(in.Size, end)
	return nil
}

func (c *change) writeInline(ino meta.Ino, in *meta.Inode, off uint64, data []byte) error {
	var old []byte
	if in.Flags&meta.FlagInline != 0 {
		var err error
		if old, err = c.inline(ino); err != nil {
			return err
		}
	}
	size := max(in.Size, off+uint64(len(data)))
	b := make([]byte, size)
	copy(b, old)
	copy(b[off:], data)
	if err := c.use(int64(size) - int64(len(old))); err != nil {
		return err
	}
	c.set(meta.InlineKey(ino), b)
	in.Size = size
	in.Flags |= meta.FlagInline
	return nil
}

// inline returns the data of a small file, including this change's modifications.
func (c *change) inline(ino meta.Ino) ([]byte, error) {
	for _, m := range slices.Backward(c.rec.Muts) {
		if slices.Equal(m.Key, meta.InlineKey(ino)) {
			return m.Value, nil
		}
	}
	return c.fs.view.inline(ino)
}

// spill moves a file's inline data into blocks as part of this change.
func (c *change) spill(ino meta.Ino, in *meta.Inode) error {
	if in.Flags&meta.FlagInline == 0 {
		return nil
	}
	old, err := c.inline(ino)
	if err != nil {
		return err
	}
	in.Flags &^= meta.FlagInline
	c.delete(meta.InlineKey(ino))
	if err := c.use(-int64(len(old))); err != nil || len(old) == 0 {
		return err
	}
	return c.writeChunk(chunkID{ino, 0}, in, 0, old)
}

// writeChunk writes data at offset off within a chunk. The data must not extend past the chunk's
// end.
func (c *change) writeChunk(id chunkID, in *meta.Inode, off uint64, data []byte) error {
	ch, err := c.chunk(id)
	if err != nil {
		return err
	}
	if ch.Blob != 0 && len(data) == record.ChunkSize {
		// Overwriting a whole chunk uses a new blob, whose data is written to disk only once. The
		// old blob would need a second write through the journal, because it must stay intact until
		// the new data is durable.
		if err := c.punchBlocks(id, &ch, in, 0, record.ChunkBlocks); err != nil {
			return err
		}
		ch = meta.Chunk{}
	}
	if ch.Blob == 0 {
		ch = meta.Chunk{Blob: record.BlobID(c.counters.NextBlob), Birth: c.last()}
		c.counters.NextBlob++
	}
	first, count := uint32(off/record.BlockSize), uint32(0)
	for skip := off % record.BlockSize; len(data) > 0; skip = 0 {
		part := plaintext{op: len(c.rec.Ops), first: count}
		n := len(data) / record.BlockSize * record.BlockSize
		if skip == 0 && n > 0 {
			part.data = data[:n]
		} else {
			part.edge, part.data = true, c.fs.edges.buffer()
			if err := c.readBlock(id, &ch, first+count, part.data); err != nil {
				return err
			}
			n = copy(part.data[skip:], data)
		}
		c.plaintext = append(c.plaintext, part)
		count += uint32(len(part.data) / record.BlockSize)
		data = data[n:]
	}
	return c.putBlocks(id, ch, in, first, count)
}

// chunk returns the newest state of a chunk, including this change's modifications.
func (c *change) chunk(id chunkID) (meta.Chunk, error) {
	for i := len(c.chunks) - 1; i >= 0; i-- {
		if c.chunks[i].id == id {
			return c.chunks[i].chunk, nil
		}
	}
	return c.fs.view.chunk(id)
}

// readBlock reads one block of a chunk, including this change's writes so far. A hole reads as
// zeros.
func (c *change) readBlock(id chunkID, ch *meta.Chunk, block uint32, dst []byte) error {
	if b := c.written(blockID{ch.Blob, block}); b != nil {
		copy(dst, b)
		return nil
	}
	if !ch.Blocks.Has(block) {
		clear(dst)
		return nil
	}
	if b := c.fs.edges.get(blockID{ch.Blob, block}); b != nil {
		copy(dst, b)
		return nil
	}
	if used, err := c.useLoaded(blockID{ch.Blob, block}, dst); used || err != nil {
		return err
	}
	p := plan{}
	p.blocks(c.fs, id, ch.Blob, block, 1, 0, dst)
	if p.err != nil {
		return p.err
	}
	if missingErr := p.fill(c.fs); missingErr != nil {
		return missingErr
	}
	return nil
}

// putBlocks adds a write of whole blocks to the record and updates the space accounting. The data
// must already be in c.plaintext.
func (c *change) putBlocks(id chunkID, ch meta.Chunk, in *meta.Inode, first, count uint32) error {
	op := record.BlockOp{Kind: record.WriteBlocks, Blob: ch.Blob, First: first, Count: count}
	op.Seals = c.seals(op.Count)
	op.Fresh = c.fresh(ch.Blob, first)
	added, p := uint64(0), c.reservation(id.ino)
	for block := first; block < first+op.Count; block++ {
		if !ch.Blocks.Has(block) {
			ch.Blocks.Set(block)
			added++
			if p != nil && p.has(id.index*record.ChunkBlocks+uint64(block)) {
				c.consumeReserved(p, 1)
			}
		}
	}
	if err := c.use(int64(added) * record.BlockSize); err != nil {
		return err
	}
	in.Blocks += added
	ch.Last = c.last()
	c.rec.Ops = append(c.rec.Ops, op)
	c.setChunk(id, ch)
	return nil
}
