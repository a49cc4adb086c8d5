package cachefs

import (
	"encoding/binary"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// fits returns how many of the n bytes at off can be written before the first block that would
// exceed the volume's size. fs.changeMu must be held.
func (fs *FS) fits(ino meta.Ino, in *meta.Inode, off uint64, n int) (int, error) {
	freeBytes := int64(fs.cfg.Size) - int64(fs.used())
	p := fs.reservations[ino]
	if in.Flags&meta.FlagInline != 0 { // inline data will move to block 0
		freeBytes += int64(in.Size)
		if off >= record.BlockSize {
			freeBytes -= record.BlockSize
		}
	}
	end := off + uint64(n)
	for at := off; at < end; at += record.BlockSize - at%record.BlockSize {
		ch, err := fs.view.chunk(chunkID{ino, at / record.ChunkSize})
		if err != nil {
			return 0, err
		}
		if ch.Blocks.Has(uint32(at%record.ChunkSize/record.BlockSize)) || p.has(at/record.BlockSize) {
			continue
		}
		if freeBytes -= record.BlockSize; freeBytes < 0 {
			return int(at - off), nil
		}
	}
	return n, nil
}

// checkSpaceToGrow checks that the disk has the space needed to extend a file to size, not counting
// new data. Growth needs up to one block, because a small file is stored inline and moves to a
// block when it outgrows that. fs.mu must not be held.
func (fs *FS) checkSpaceToGrow(ino meta.Ino, size uint64) error {
	fs.mu.RLock()
	in, err := fs.view.inode(ino)
	fs.mu.RUnlock()
	if err != nil || size <= in.Size {
		return nil //nolint:nilerr // the operation itself will hit the same error
	}
	return fs.cfg.Log.Room(int64(min(size-in.Size, record.BlockSize)))
}

// encodeSizeResponse encodes the saved response of a short write.
func encodeSizeResponse(n int) []byte { return binary.LittleEndian.AppendUint32(nil, uint32(n)) }

// AnswerSize decodes the saved response of a Write of n bytes, and returns the number of bytes
// written.
func AnswerSize(b []byte, n int) int {
	if len(b) != 4 {
		return n
	}
	return int(binary.LittleEndian.Uint32(b))
}
