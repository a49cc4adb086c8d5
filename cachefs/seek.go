package cachefs

import (
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Whence values for Seek, as in lseek(2).
const (
	SeekData = 3
	SeekHole = 4
)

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
		return fs.view.seekData(ino, off, in.Size)
	}
	return fs.readScanner().seekHole(ino, off, in.Size)
}

// seekData returns the offset of the first data in [off, end), or ENXIO.
func (v *view) seekData(ino meta.Ino, off, end uint64) (uint64, error) {
	found := end
	lower, upper := meta.ChunkKey(ino, off/record.ChunkSize), meta.ChunkKey(ino, chunks(end))
	err := v.scan(lower, upper, func(key, value []byte) (bool, error) {
		ch, err := meta.DecodeChunk(value)
		if err != nil {
			return false, err
		}
		start := meta.ChunkIndex(key) * record.ChunkSize
		for b := range uint32(record.ChunkBlocks) {
			if at := start + uint64(b)*record.BlockSize; at+record.BlockSize > off && ch.Blocks.Has(b) {
				found = max(at, off)
				return false, nil
			}
		}
		return true, nil
	})
	if err == nil && found >= end {
		err = syscall.ENXIO
	}
	return found, err
}

// seekHole returns the offset of the first hole in [off, end), or end.
func (s *scanner) seekHole(ino meta.Ino, off, end uint64) (uint64, error) {
	// advance moves off past the data of the chunk that it is in, and reports whether it left the chunk.
	advance := func(ch *meta.Chunk) bool {
		start, b := off-off%record.ChunkSize, uint32(off%record.ChunkSize/record.BlockSize)
		if ch.Blocks.Count() == record.ChunkBlocks {
			b = record.ChunkBlocks
		}
		for b < record.ChunkBlocks && ch.Blocks.Has(b) {
			b++
		}
		off = max(off, start+uint64(b)*record.BlockSize)
		return b == record.ChunkBlocks
	}
	first, err := s.view.chunk(chunkID{ino, off / record.ChunkSize}) // usually cached
	if err != nil || !advance(&first) || off >= end {
		return min(off, end), err
	}
	lower, upper := meta.ChunkKey(ino, off/record.ChunkSize), meta.ChunkKey(ino, chunks(end))
	err = s.scan(lower, upper, func(key, value []byte) (bool, error) {
		ch, err := meta.DecodeChunk(value)
		return err == nil && meta.ChunkIndex(key) == off/record.ChunkSize && advance(&ch), err
	})
	return min(off, end), err
}
