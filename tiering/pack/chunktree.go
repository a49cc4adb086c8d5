package pack

import (
	"iter"
	"math"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
)

// fanout is the number of children of a node of a ChunkTree.
const fanout = 32

// ChunkTree finds the packs that may contain a chunk, without a look at every pack. An upload writes
// chunks in order, so adjacent packs have adjacent ranges, and a search takes a logarithmic number of
// steps for each upload. It is safe for concurrent use.
type ChunkTree struct {
	packs []Info
	// levels[0] has the range of each run of fanout packs, levels[1] that of each run of those, and so
	// on. The zero value means that no pack below the node has blocks.
	levels [][]Chunks
}

// NewChunkTree returns the tree for packs, which must not change afterwards.
func NewChunkTree(packs []Info) *ChunkTree {
	t := &ChunkTree{packs: packs}
	for n := len(packs); n > fanout; {
		level := make([]Chunks, (n+fanout-1)/fanout)
		for i := range n {
			level[i/fanout].include(t.node(len(t.levels), i))
		}
		t.levels, n = append(t.levels, level), len(level)
	}
	return t
}

// node returns the range of node i at a height, where the packs have the height 0.
func (t *ChunkTree) node(height, i int) Chunks {
	switch {
	case height > 0:
		return t.levels[height-1][i]
	case t.packs[i].Blocks == 0:
		return Chunks{}
	case t.packs[i].Chunks == Chunks{}: // the range is unknown
		return Chunks{Last: [2]uint64{math.MaxUint64, math.MaxUint64}}
	}
	return t.packs[i].Chunks
}

func (c *Chunks) include(other Chunks) {
	if other == (Chunks{}) {
		return
	}
	if *c == (Chunks{}) || slices.Compare(other.First[:], c.First[:]) < 0 {
		c.First = other.First
	}
	if slices.Compare(other.Last[:], c.Last[:]) > 0 {
		c.Last = other.Last
	}
}

// Packs yields the packs that may contain blocks of a chunk, newest first.
func (t *ChunkTree) Packs(ino meta.Ino, chunk uint64) iter.Seq[*Info] {
	return func(yield func(*Info) bool) { t.search(len(t.levels), 0, ino, chunk, yield) }
}

// search visits the siblings that start at node first, and reports whether yield wants more packs.
func (t *ChunkTree) search(height, first int, ino meta.Ino, chunk uint64, yield func(*Info) bool) bool {
	nodes := len(t.packs)
	if height > 0 {
		nodes = len(t.levels[height-1])
	}
	for i := min(first+fanout, nodes) - 1; i >= first; i-- {
		if c := t.node(height, i); c == (Chunks{}) || !c.MayHave(ino, chunk) {
			continue
		}
		if height == 0 && !yield(&t.packs[i]) || height > 0 && !t.search(height-1, i*fanout, ino, chunk, yield) {
			return false
		}
	}
	return true
}
