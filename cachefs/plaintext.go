package cachefs

import (
	"fmt"
	"math"
	"slices"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// plaintext holds blocks of a write operation before encryption. Whole blocks are encrypted
// directly from the caller's buffer, which avoids a copy. A partially written block, called an
// edge, is assembled in a separate buffer.
type plaintext struct {
	op    int    // index into the record's operations
	first uint32 // first block, relative to the operation
	data  []byte // a whole number of blocks
	edge  bool   // data is a single block in a buffer from FS.edges
}

// written returns the data that this change writes to a block, or nil if there is none.
func (c *change) written(id blockID) []byte {
	for _, part := range slices.Backward(c.plaintext) {
		if part.op >= len(c.rec.Ops) { // this part's operation is still being built
			continue
		}
		o := &c.rec.Ops[part.op]
		if first := o.First + part.first; o.Blob == id.blob && id.block >= first && int(id.block-first) < len(part.data)/record.BlockSize {
			return part.data[(id.block-first)*record.BlockSize:][:record.BlockSize]
		}
	}
	return nil
}

// seal encrypts the blocks of this change into the record. If the log rejected the previous
// attempt, that attempt consumed nonces under the same seq, so numbering continues after them.
func (c *change) seal() error {
	n := int(c.fs.nonces)
	c.rec.SealN = uint16(n)
	for i := range c.rec.Ops {
		o := &c.rec.Ops[i]
		for k := range o.Seals {
			n++
			o.Seals[k] = record.Seal{Incarnation: c.rec.Name.Incarnation, Seq: c.rec.Name.Seq, N: uint16(n),
				Origin: o.Blob, Block: o.First + uint32(k)}
		}
	}
	if n >= math.MaxUint16-record.ChunkBlocks*2 {
		return fmt.Errorf("record %v: repeated failures to append it have exhausted its nonces; restart the sidecar",
			c.rec.Name)
	}
	c.allocateData()
	for i := range c.plaintext {
		if err := c.sealPart(&c.plaintext[i]); err != nil {
			return err
		}
	}
	c.fs.nonces = uint16(n) + 1
	return nil
}

// allocateData gives the record's writes memory with undefined contents.
func (c *change) allocateData() {
	blocks := 0
	for i := range c.rec.Ops {
		blocks += len(c.rec.Ops[i].Seals)
	}
	var data []byte
	data, c.rec.Buffer = sharedbuf.Get(blocks * record.BlockSize)
	for i := range c.rec.Ops {
		if n := len(c.rec.Ops[i].Seals) * record.BlockSize; n > 0 {
			c.rec.Ops[i].Data, data = data[:n:n], data[n:]
		}
	}
}

func (c *change) sealPart(part *plaintext) error {
	n := len(part.data) / record.BlockSize
	if n == 1 { // the common case, with nothing to parallelize
		return c.sealBlocks(part, 0, 1)
	}
	return seal.InParts(n, func(from, to int) error { return c.sealBlocks(part, from, to) })
}

func (c *change) sealBlocks(part *plaintext, from, to int) error {
	o, keys := &c.rec.Ops[part.op], c.fs.cfg.Keys
	for k := from; k < to; k++ {
		at := (int(part.first) + k) * record.BlockSize
		end := at + record.BlockSize
		if k+1 < to {
			// The next block's space can serve as scratch space, because that block is encrypted
			// afterward.
			end += seal.Spare
		}
		if err := keys.Block(&o.Seals[int(part.first)+k], o.Data[at:end], part.data[k*record.BlockSize:][:record.BlockSize]); err != nil {
			return err
		}
	}
	return nil
}

// maxEdges is the maximum number of 4 KiB blocks in the edges cache.
const maxEdges = 32

// edges caches the plaintext of partially written blocks. Small appends, such as those to a
// database log, modify the same block repeatedly and need its current contents each time. The cache
// is guarded by FS.changeMu.
type edges struct {
	blocks []edge
	next   int // index of the entry to evict when the cache is full
	spare  [][]byte
}

type edge struct {
	id   blockID
	data []byte
}

// buffer returns a block-sized buffer with undefined contents.
func (e *edges) buffer() []byte {
	if n := len(e.spare); n > 0 {
		b := e.spare[n-1]
		e.spare = e.spare[:n-1]
		return b
	}
	return make([]byte, record.BlockSize)
}

func (e *edges) get(id blockID) []byte {
	for i := range e.blocks {
		if e.blocks[i].id == id {
			return e.blocks[i].data
		}
	}
	return nil
}

// take updates the cache for a change that was appended to the log. It drops the blocks that the
// change overwrites and keeps the change's partial blocks.
func (e *edges) take(c *change) {
	parts := c.plaintext
	for i := range c.rec.Ops {
		o := &c.rec.Ops[i]
		e.drop(o)
		for ; len(parts) > 0 && parts[0].op == i; parts = parts[1:] {
			if parts[0].edge {
				e.put(edge{blockID{o.Blob, o.First + parts[0].first}, parts[0].data})
			}
		}
	}
}

func (e *edges) drop(o *record.BlockOp) {
	for i := 0; i < len(e.blocks); {
		id := e.blocks[i].id
		if id.blob != o.Blob || o.Kind != record.FreeBlob && (id.block < o.First || id.block >= o.First+o.Count) {
			i++
			continue
		}
		e.spare = append(e.spare, e.blocks[i].data)
		last := len(e.blocks) - 1
		e.blocks[i], e.blocks[last] = e.blocks[last], edge{}
		e.blocks = e.blocks[:last]
	}
}

func (e *edges) put(new edge) {
	if len(e.blocks) < maxEdges {
		e.blocks = append(e.blocks, new)
		return
	}
	old := &e.blocks[e.next]
	e.next = (e.next + 1) % maxEdges
	e.spare = append(e.spare, old.data)
	*old = new
}
