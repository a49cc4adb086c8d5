package pack

import (
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// StoredBytes estimates how many bytes of the pack the given blocks of part p occupy. The blocks of
// a frame are compressed together, so each block counts for an equal share of its frame.
func (x *Index) StoredBytes(p *Part, blocks meta.Bitmap) (bytes int64) {
	frames, position := x.Run(p, 0, p.Count()).frames, p.first
	for b := range uint32(record.ChunkBlocks) {
		if !p.Blocks.Has(b) {
			continue
		}
		for position >= frames[0].first+frames[0].blocks {
			frames = frames[1:]
		}
		if position++; blocks.Has(b) {
			bytes += int64(frames[0].length/frames[0].blocks + nameSize)
		}
	}
	return bytes
}

// PageOverhead is an upper bound on the bytes that a pack of n pages takes besides their frames.
func PageOverhead(n int) int64 {
	return int64(HeadSize + frameHead + indexHead + tagSize + tailSize + n*(frameSize+HashSize))
}
