package pack

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Chunks bounds the parts of a pack, so that a reader need not look into every index. Zero: it is not known.
type Chunks struct {
	First [2]uint64 `json:"first"` // inode and chunk
	Last  [2]uint64 `json:"last"`
}

func (c *Chunks) add(p *Part) {
	at := [2]uint64{uint64(p.Ino), p.Chunk}
	if *c == (Chunks{}) || slices.Compare(at[:], c.First[:]) < 0 {
		c.First = at
	}
	if slices.Compare(at[:], c.Last[:]) > 0 {
		c.Last = at
	}
}

// MayHave is false if the pack has no part of a chunk.
func (c *Chunks) MayHave(ino meta.Ino, chunk uint64) bool {
	at := []uint64{uint64(ino), chunk}
	return *c == Chunks{} || slices.Compare(c.First[:], at) <= 0 && slices.Compare(at, c.Last[:]) <= 0
}
