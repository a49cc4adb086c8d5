package pack

import (
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
)

// Scrub is the state of the background verification of a volume's packs. An older release drops it from
// the catalog, and the verification then starts over.
type Scrub struct {
	Started   time.Time `json:"started,omitzero"`   // when the latest pass began
	Completed time.Time `json:"completed,omitzero"` // when a pass last ended
	// Next and Last are the pack at which the pass continues, and the newest upload that it covers. Last
	// is 0 between passes.
	Next ID     `json:"next,omitzero"`
	Last Number `json:"last,omitempty"`
	// Lost lists the missing and corrupt packs, oldest first, while a snapshot holds them.
	Lost []ID `json:"lost,omitempty"`
	// RepairFailed is when an upload last found that no replica has some content of the lost packs.
	RepairFailed time.Time `json:"repairFailed,omitzero"`
}

// RepairPause is how long uploads reuse lost packs after a repair has failed. The rest of a corrupt
// pack is still readable, so such snapshots are better than none.
const RepairPause = 6 * time.Hour

// Avoided returns the packs that an upload must not reuse at the given time.
func (s *Scrub) Avoided(now time.Time) []ID {
	if now.Before(s.RepairFailed.Add(RepairPause)) {
		return nil
	}
	return s.Lost
}

// In reports whether a sorted list contains the pack.
func (id ID) In(sorted []ID) bool {
	_, found := slices.BinarySearchFunc(sorted, id, ID.Compare)
	return found
}

// verifyBytes is the size up to which Verify reads several frames at once.
const verifyBytes = 2 << 20

// Verify decrypts and decodes every frame of the pack with the given index. read fills p with the pack's
// bytes at offset.
func (r *Reader) Verify(index *Index, read func(p []byte, offset int64) error) (err error) {
	var buffer []byte
	plain := make([]byte, 0, FrameBlocks*record.BlockSize+overrun)
	for number := 0; number < len(index.frames); {
		start, end, length := index.frames[number].offset, number, 0
		for ; end < len(index.frames) && (end == number || length+index.frames[end].length <= verifyBytes); end++ {
			length += index.frames[end].length
		}
		buffer = slices.Grow(buffer[:0], length)[:length]
		if err := read(buffer, start); err != nil {
			return err
		}
		for ; number < end; number++ {
			f := index.frames[number]
			if sealed := buffer[f.offset-start:][:f.length]; f.blocks == 0 {
				_, err = r.Page(Place{Frame: uint32(number)}, sealed)
			} else {
				_, err = r.frame(plain, number, sealed, f.blocks)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
