package pack

import (
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
)

// Chunks is the range of file chunks that a pack covers, which lets readers skip the indexes of
// irrelevant packs. The zero value means that the range is unknown.
type Chunks struct {
	First [2]uint64 `json:"first"` // inode number and chunk number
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

// MayHave returns false if the pack definitely contains no blocks of the chunk.
func (c *Chunks) MayHave(ino meta.Ino, chunk uint64) bool {
	at := []uint64{uint64(ino), chunk}
	return *c == Chunks{} || slices.Compare(c.First[:], at) <= 0 && slices.Compare(at, c.Last[:]) <= 0
}
