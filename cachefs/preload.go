package cachefs

import (
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// An operation that waited for the disk under FS.changeMu or FS.mu would delay the whole volume. The
// functions in this file load what it needs beforehand, and must be called without a lock. They ignore
// errors: whatever is missing or outdated afterward, the operation reads again under its lock.

// preload reads a key from the store. If the value is still the newest, it passes it to keep, with FS.mu held
// for reading. Otherwise, the store has at least cached the key's page.
func (fs *FS) preload(key []byte, keep func(value []byte, found bool)) {
	fs.mu.RLock()
	batches := fs.appliedBatches.Load()
	_, _, inOverlay := fs.view.over.get(key)
	if fs.mu.RUnlock(); inOverlay {
		return
	}
	value, found, err := fs.cfg.State.Get(key)
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	// A record stays in the overlay until FS.applied has counted its batch.
	if _, _, newer := fs.view.over.get(key); err == nil && !newer && fs.appliedBatches.Load() == batches {
		keep(value, found)
	}
}

// preloadInode caches an inode. The result is only a hint.
func (fs *FS) preloadInode(ino meta.Ino) (in meta.Inode, known bool) {
	if in, known = fs.view.cache.inode(ino); known {
		return in, true
	}
	fs.preload(meta.InodeKey(ino), func(value []byte, found bool) {
		if decoded, err := meta.DecodeInode(value); found && err == nil {
			in, known = decoded, true
			fs.view.cache.putInode(ino, in)
		}
	})
	return in, known
}

// preloadChunk caches a chunk, which may be a hole. The result is only a hint.
func (fs *FS) preloadChunk(id chunkID) meta.Chunk {
	ch, known := fs.view.cache.chunk(id)
	if known {
		return ch
	}
	fs.preload(meta.ChunkKey(id.ino, id.index), func(value []byte, found bool) {
		var err error
		if found {
			ch, err = meta.DecodeChunk(value)
		}
		if err == nil {
			fs.view.cache.putChunk(id, ch)
		}
	})
	return ch
}

// preloadRange caches the metadata of n bytes at off.
func (fs *FS) preloadRange(ino meta.Ino, off uint64, n int) {
	in, known := fs.preloadInode(ino)
	if !known {
		in.Size = MaxFileSize
	}
	for at := off; in.Flags&meta.FlagInline == 0 && at < min(off+uint64(n), in.Size); {
		fs.preloadChunk(chunkID{ino, at / record.ChunkSize})
		at += record.ChunkSize - at%record.ChunkSize
	}
}

// preloadName caches a directory entry, which may be missing, and its inode.
func (fs *FS) preloadName(parent meta.Ino, name string) {
	fs.mu.RLock()
	missing := fs.view.names.excludes(nameID{parent, name})
	fs.mu.RUnlock()
	d, known := fs.view.cache.dirent(nameID{parent, name})
	if !known && !missing {
		fs.preload(meta.DirentKey(parent, name), func(value []byte, found bool) {
			var err error
			if found {
				d, err = meta.DecodeDirent(value)
			}
			if err == nil {
				fs.view.cache.putDirent(nameID{parent, strings.Clone(name)}, d)
			}
		})
	}
	if d.Ino != 0 {
		fs.preloadInode(d.Ino)
	}
}

// preloadEdge brings the block into the page cache that a truncation or a hole ends in.
func (fs *FS) preloadEdge(ino meta.Ino, off uint64) {
	if off%record.BlockSize == 0 || off >= MaxFileSize {
		return
	}
	ch, block := fs.preloadChunk(chunkID{ino, off / record.ChunkSize}), uint32(off%record.ChunkSize/record.BlockSize)
	fs.mu.RLock()
	_, inOverlay := fs.view.over.block(blockID{ch.Blob, block})
	fs.mu.RUnlock()
	if ch.Blocks.Has(block) && !inOverlay {
		fs.loadBlock(&Caller{}, blockID{ch.Blob, block})
	}
}

// unloadedError means that a write needs the old content of a block. The fetcher loads it, and repeats the write.
type unloadedError struct{ id blockID }

func (*unloadedError) Error() string { return "the block must be loaded without a lock" }

// loadedBlock is the plaintext of a block with a given seal. data is nil if the block was unreadable.
type loadedBlock struct {
	id   blockID
	seal record.Seal
	data []byte
}

func (fs *FS) loadBlock(caller *Caller, id blockID) loadedBlock {
	defer caller.IO.ReadDisk()
	data := make([]byte, record.BlockSize)
	at, err := fs.cfg.State.Locate(id.blob, id.block, 1)
	if err != nil || fs.readExtent(caller.IO, at, data) != nil {
		return loadedBlock{id: id}
	}
	return loadedBlock{id, at.Seals[0], data}
}

// maxLoadedBlocks limits the repetitions of a write whose position keeps changing, such as an append.
const maxLoadedBlocks = 4

// useLoaded copies the old content of a block to dst, and reports whether it did. It returns an
// unloadedError if the block should be loaded first. fs.changeMu must be held.
func (c *change) useLoaded(id blockID, dst []byte) (bool, error) {
	if _, inOverlay := c.fs.view.over.block(id); inOverlay || !c.mayLoad {
		return false, nil
	}
	i := slices.IndexFunc(c.loaded, func(b loadedBlock) bool { return b.id == id })
	if i < 0 && len(c.loaded) < maxLoadedBlocks {
		return false, &unloadedError{id}
	} else if i < 0 || c.loaded[i].data == nil {
		return false, nil
	}
	at, err := c.fs.cfg.State.Locate(id.blob, id.block, 1)
	if err != nil || at.Seals[0] != c.loaded[i].seal {
		return false, nil
	}
	copy(dst, c.loaded[i].data)
	return true, nil
}
