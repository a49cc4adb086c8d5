package check

import (
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"syscall"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// chunk is the replicated metadata about a blob: the file position that it backs and the blocks
// that it should have.
type chunk struct {
	ino    meta.Ino
	index  uint64
	last   meta.Change
	blocks meta.Bitmap
}

// blob is the local state of a blob on this replica.
type blob struct {
	slot    uint32
	last    meta.Change
	here    meta.Bitmap
	sealed  meta.Bitmap // blocks that have a seal
	filed   meta.Bitmap // blocks whose seal is in the seal file
	evicted meta.Bitmap // blocks that are in the bucket
}

func blockCount(m *meta.Bitmap) (n uint64) {
	for _, w := range m {
		n += uint64(bits.OnesCount64(w))
	}
	return n
}

func (c *content) chunk(k meta.Key, value []byte) error {
	ch, err := meta.DecodeChunk(value)
	if err != nil {
		return err
	}
	n := blockCount(&ch.Blocks)
	c.used += n * record.BlockSize
	c.lastBlob = max(c.lastBlob, ch.Blob)
	where := fmt.Sprintf("%s chunk %d (%s)", inoName(k.Ino), k.Number, blobName(ch.Blob))
	if o := c.owners[ch.Blob]; o != nil {
		c.find(c.path, "chunk", where, "%s chunk %d has the same blob", inoName(o.ino), o.index)
	}
	c.owners[ch.Blob] = &chunk{k.Ino, k.Number, ch.Last, ch.Blocks}
	switch {
	case ch.Blob == 0:
		c.find(c.path, "chunk", where, "has no blob")
	case n == 0:
		c.find(c.path, "chunk", where, "has no blocks")
	case after(ch.Birth, ch.Last):
		c.find(c.path, "chunk", where, "creation position %d/%d is after its last change %d/%d",
			ch.Birth.Epoch, ch.Birth.Seq, ch.Last.Epoch, ch.Last.Seq)
	}
	in := c.inodes[k.Ino]
	if c.reverting {
		return nil
	} else if in == nil {
		return errors.New("belongs to an inode that does not exist")
	}
	in.found += n
	c.chunkOfFile(k, &ch, in, where)
	return nil
}

func (c *content) chunkOfFile(k meta.Key, ch *meta.Chunk, in *inode, where string) {
	if in.format() != syscall.S_IFREG || in.inlined {
		c.find(c.path, "chunk", where, "belongs to an inode (mode %o) that does not store content in blocks", in.mode)
		return
	}
	// Blocks beyond the end of the file are valid during a truncation. Orphan markers come later in
	// the scan, so checkBlobs makes that decision.
	if last := lastBlock(&ch.Blocks); k.Number*record.ChunkSize+uint64(last)*record.BlockSize >= in.size && !ch.Blocks.IsZero() {
		c.beyondEOF = append(c.beyondEOF, beyondEOF{k.Ino, where})
	}
}

// beyondEOF identifies a chunk that has blocks beyond the end of its file.
type beyondEOF struct {
	ino   meta.Ino
	where string
}

func after(a, b meta.Change) bool { return a.Epoch > b.Epoch || a.Epoch == b.Epoch && a.Seq > b.Seq }

func lastBlock(m *meta.Bitmap) uint32 {
	for i := len(m) - 1; i >= 0; i-- {
		if m[i] != 0 {
			return uint32(i*64 + bits.Len64(m[i]) - 1)
		}
	}
	return 0
}

func (c *content) residency(r *store.Residency) {
	c.blobs[r.Blob] = &blob{slot: r.Slot, last: r.Last, here: r.Here, sealed: r.Filed, filed: r.Filed}
	c.lastBlob = max(c.lastBlob, r.Blob)
	if other, taken := c.slots[r.Slot]; taken {
		c.find(c.path, "residency", fmt.Sprintf("%s slot %d", blobName(r.Blob), r.Slot),
			"%s has the same slot, so the two blobs overwrite each other", blobName(other))
	}
	c.slots[r.Slot] = r.Blob
}

func (c *content) seals(s *store.Seals) {
	b := c.blobs[s.Blob]
	where := fmt.Sprintf("%s blocks %d to %d", blobName(s.Blob), s.First, int(s.First)+len(s.Seals)-1)
	if b == nil {
		c.find(c.path, "seals", where, "checksums belong to a blob that this replica does not have")
		return
	}
	for i := range s.Seals {
		seal, block := &s.Seals[i], s.First+uint32(i)
		switch {
		case !seal.IsZero() && !b.here.Has(block):
			c.find(c.path, "seals", fmt.Sprintf("%s block %d", blobName(s.Blob), block), "is a hole but has a checksum")
		case !seal.IsZero():
			b.sealed.Set(block)
		}
	}
}

// checkBlobs compares the replicated chunk metadata with the blobs that this replica stores.
func (c *content) checkBlobs() {
	for _, b := range c.beyondEOF {
		if in := c.inodes[b.ino]; in.orphan == 0 {
			c.find(c.path, "chunk", b.where, "has blocks beyond the end of the file (size %d)", in.size)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.owners)) {
		if c.blobs[id] == nil && c.partial {
			c.absent++
		} else if o := c.owners[id]; c.blobs[id] == nil && !o.blocks.IsZero() {
			c.find(c.path, "residency", blobName(id), "is missing, but %s chunk %d references it", inoName(o.ino), o.index)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.blobs)) {
		c.checkBlob(id, c.blobs[id], c.owners[id])
	}
	if n := c.store.Counts().EvictedBytes; n > 0 {
		c.note(c.path, "residency", "", "%d bytes are evicted to the bucket; check them with remora bucket verify", n)
	}
	if c.absent > 0 {
		c.note(c.path, "residency", "", "content of %s is missing or incomplete because the replica was "+
			"still being rebuilt from its peers or the bucket", count(c.absent, "chunk"))
	}
}

func (c *content) checkBlob(id record.BlobID, b *blob, o *chunk) {
	where := fmt.Sprintf("%s slot %d", blobName(id), b.slot)
	switch {
	case o == nil:
		c.find(c.path, "residency", where, "no chunk references this blob, so its arena slot is leaked")
	case o.last != b.last:
		c.find(c.path, "residency", where, "the local content is from change %d/%d, but the latest change is %d/%d",
			b.last.Epoch, b.last.Seq, o.last.Epoch, o.last.Seq)
	case c.partial && isSubset(&b.here, &o.blocks):
		if b.here != o.blocks {
			c.absent++
		}
	case o.blocks != b.here:
		c.find(c.path, "residency", where, "the %d local blocks do not match the chunk's %d blocks",
			blockCount(&b.here), blockCount(&o.blocks))
	}
	for i := range uint32(record.ChunkBlocks) {
		if b.here.Has(i) && !b.sealed.Has(i) {
			c.find(c.path, "seals", fmt.Sprintf("%s block %d", blobName(id), i),
				"checksum is missing, so reading the block fails with EIO")
		}
	}
}

// isSubset reports whether every block in a is also in b.
func isSubset(a, b *meta.Bitmap) bool {
	for i := range a {
		if a[i]&^b[i] != 0 {
			return false
		}
	}
	return true
}
