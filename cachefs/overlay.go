package cachefs

import (
	"bytes"
	"slices"

	"github.com/google/btree"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

// overlay holds the changes that were appended to the log but are not in the store yet: the newest
// value of each key and the newest data of each block.
type overlay struct {
	keys   *btree.BTreeG[overKey]
	blocks map[blockID]overBlock       // small writes, indexed per block
	runs   map[record.BlobID][]overRun // large writes, indexed per operation
	// buffers holds a reference to the memory of each record in the overlay.
	buffers map[record.Seq]*sharedbuf.Buffer
}

type overKey struct {
	key     []byte
	value   []byte
	deleted bool
	seq     record.Seq
}

type blockID struct {
	blob  record.BlobID
	block uint32
}

type overBlock struct {
	data []byte // record.BlockSize bytes, shared with the record and immutable
	seal *record.Seal
}

// overRun is a large write in the overlay. Indexing its blocks individually would take a twelfth of
// the write's total cost.
type overRun struct {
	seq record.Seq
	op  *record.BlockOp
}

// runBlocks is the number of blocks from which a write is stored as an overRun.
const runBlocks = 32

func newOverlay() overlay {
	less := func(a, b overKey) bool { return bytes.Compare(a.key, b.key) < 0 }
	return overlay{keys: btree.NewG(32, less), blocks: map[blockID]overBlock{}, runs: map[record.BlobID][]overRun{},
		buffers: map[record.Seq]*sharedbuf.Buffer{}}
}

func (o *overlay) get(key []byte) (value []byte, deleted, ok bool) {
	e, ok := o.keys.Get(overKey{key: key})
	return e.value, e.deleted, ok
}

// overCursor reads a range of the overlay's keys a few at a time, because most scans end early.
type overCursor struct {
	over        *overlay
	next, upper []byte // the keys that are not in batch yet; next is nil if there are none
	batch       []overKey
}

// peek returns the first remaining key, or nil.
func (c *overCursor) peek() *overKey {
	const batchKeys = 64
	if from := c.next; len(c.batch) == 0 && from != nil {
		c.next = nil
		c.over.keys.AscendRange(overKey{key: from}, overKey{key: c.upper}, func(e overKey) bool {
			if len(c.batch) == batchKeys {
				c.next = e.key
				return false
			}
			c.batch = append(c.batch, e)
			return true
		})
	}
	if len(c.batch) == 0 {
		return nil
	}
	return &c.batch[0]
}

func (c *overCursor) pop() { c.batch = c.batch[1:] }

// add inserts a record that was appended to the log, and takes over a reference to its Buffer.
func (o *overlay) add(r *record.Record) {
	seq := r.Name.Seq
	if r.Buffer != nil {
		o.buffers[seq] = r.Buffer
	}
	for i := range r.Muts {
		m := &r.Muts[i]
		o.keys.ReplaceOrInsert(overKey{m.Key, m.Value, m.Delete, seq})
	}
	for i := range r.Ops {
		op := &r.Ops[i]
		if len(op.Seals) >= runBlocks {
			o.runs[op.Blob] = append(o.runs[op.Blob], overRun{seq, op})
			continue
		}
		for k := range op.Seals {
			id := blockID{op.Blob, op.First + uint32(k)}
			o.blocks[id] = overBlock{op.Data[k*record.BlockSize : (k+1)*record.BlockSize], &op.Seals[k]}
		}
	}
}

// block returns the newest data of a block, if the overlay has any.
func (o *overlay) block(id blockID) (overBlock, bool) {
	b, ok := o.blocks[id]
	for _, r := range o.runs[id.blob] {
		if k := int(id.block) - int(r.op.First); k >= 0 && k < len(r.op.Seals) && (!ok || older(b.seal, &r.op.Seals[k])) {
			b, ok = overBlock{r.op.Data[k*record.BlockSize : (k+1)*record.BlockSize], &r.op.Seals[k]}, true
		}
	}
	return b, ok
}

// retain returns a new reference to the memory of a block in the overlay.
func (o *overlay) retain(b overBlock) *sharedbuf.Buffer {
	buffer := o.buffers[b.seal.Seq]
	buffer.Retain()
	return buffer
}

// older reports whether the write with seal a precedes the write with seal b. It also compares N,
// because one record may write the same block twice.
func older(a, b *record.Seal) bool { return a.Seq < b.Seq || a.Seq == b.Seq && a.N < b.N }

// drop removes the entries of an applied record, except those that a newer record has replaced.
func (o *overlay) drop(r *record.Record) {
	seq := r.Name.Seq
	if buffer := o.buffers[seq]; buffer != nil { // the log may have the record twice
		delete(o.buffers, seq)
		defer buffer.Release()
	}
	for i := range r.Muts {
		k := overKey{key: r.Muts[i].Key}
		if e, ok := o.keys.Get(k); ok && e.seq == seq {
			o.keys.Delete(k)
		}
	}
	for i := range r.Ops {
		op := &r.Ops[i]
		if len(op.Seals) >= runBlocks {
			o.dropRun(op.Blob, seq)
			continue
		}
		for k := range op.Seals {
			id := blockID{op.Blob, op.First + uint32(k)}
			if b, ok := o.blocks[id]; ok && b.seal.Seq == seq {
				delete(o.blocks, id)
			}
		}
	}
}

func (o *overlay) dropRun(blob record.BlobID, seq record.Seq) {
	left := slices.DeleteFunc(o.runs[blob], func(r overRun) bool { return r.seq == seq })
	if len(left) == 0 {
		delete(o.runs, blob)
		return
	}
	o.runs[blob] = left
}
