package store

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// Each blob has replica-local keys for its residency, and for each group of eight seals that is not in
// the seal file.
const (
	residencyPrefix = meta.LocalPrefix + 1
	sealPrefix      = meta.LocalPrefix + 2
	sealGroup       = sealfile.GroupSeals
	sealGroups      = sealfile.BlobGroups
	residencySize   = 8 + 16 + 32
	filedSize       = 4 + 8*sealfile.BlobPages // follows the residency of a blob with filed groups
)

// blob is the in-memory state of a blob on this replica. It is guarded by blobCache.mu.
type blob struct {
	residency
	filled meta.Bitmap                 // blocks that Fill stored since the last checkpoint; not in Pebble yet
	seals  [sealGroups]*sealfile.Group // nil for a group that is not loaded or has no present block
	loaded sealfile.Groups             // the groups that have been read
	stored sealfile.Groups             // the loaded groups that Pebble has
	dirty  sealfile.Groups             // the groups with unsaved changes
	gone   bool                        // the blob was freed
	sparse bool                        // it had few blocks when it was freed
	pinned bool                        // has unsaved changes, so it must stay in the cache

	evicted  meta.Bitmap // present blocks whose data was evicted from the arena
	returned meta.Bitmap // evicted blocks that Fill restored since the last checkpoint
	marked   bool        // Pebble has an Eviction entry for this blob
}

// residency records a blob's slot, its last change, which of its blocks are present, and which of
// its seals are in the seal file.
type residency struct {
	slot    uint32
	last    meta.Change
	present meta.Bitmap
	filed   sealfile.Index
}

func residencyKey(id record.BlobID) []byte {
	return binary.BigEndian.AppendUint64([]byte{residencyPrefix}, uint64(id))
}

func sealKey(id record.BlobID, group int) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{sealPrefix}, uint64(id)), byte(group))
}

func (r *residency) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(r.slot))
	b = binary.LittleEndian.AppendUint64(b, uint64(r.last.Epoch))
	b = binary.LittleEndian.AppendUint64(b, uint64(r.last.Seq))
	if b = r.present.Append(b); r.filed.Groups == 0 {
		return b
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(r.filed.Groups))
	for _, sum := range r.filed.Sums {
		b = binary.LittleEndian.AppendUint64(b, sum)
	}
	return b
}

func decodeResidency(b []byte) (residency, error) {
	if len(b) != residencySize && len(b) != residencySize+filedSize {
		return residency{}, fmt.Errorf("%w: blob residency entry has invalid length %d", ErrCorrupt, len(b))
	}
	le := binary.LittleEndian
	r := residency{
		slot:    uint32(le.Uint64(b)),
		last:    meta.Change{Epoch: record.Epoch(le.Uint64(b[8:])), Seq: record.Seq(le.Uint64(b[16:]))},
		present: meta.DecodeBitmap(b[24:]),
	}
	if len(b) > residencySize {
		r.filed.Groups = sealfile.Groups(le.Uint32(b[residencySize:]))
		for page := range r.filed.Sums {
			r.filed.Sums[page] = le.Uint64(b[residencySize+4+8*page:])
		}
	}
	return r, nil
}

func (b *blob) seal(block uint32) *record.Seal {
	g := b.seals[block/sealGroup]
	if g == nil {
		return nil
	}
	if s := &g.Seals[block%sealGroup]; !s.IsZero() {
		return s
	}
	return nil
}

// resident returns the blocks that can be read from the arena.
func (b *blob) resident() meta.Bitmap { return b.have().Without(b.evicted) }

// unsaved reports whether Fill has made changes that are not in Pebble yet.
func (b *blob) unsaved() bool { return !b.filled.IsZero() || !b.returned.IsZero() }

// changed clears a block's fill and eviction state after a record has written or punched the block.
func (b *blob) changed(block uint32) {
	b.filled.Clear(block)
	b.evicted.Clear(block)
	b.returned.Clear(block)
}

// have returns the blocks whose seals this replica has, including evicted blocks.
func (b *blob) have() meta.Bitmap { return b.present.Or(b.filled) }

// appendSeals encodes a group of seals for Pebble. It omits the seals of filled blocks that are not
// durable yet.
func (b *blob) appendSeals(buf []byte, group int) []byte {
	for k := range b.seals[group].Seals {
		s := &b.seals[group].Seals[k]
		if b.filled.Has(uint32(group*sealGroup + k)) {
			s = &record.Seal{}
		}
		buf = record.AppendSeal(buf, s)
	}
	return buf
}

func (b *blob) setSeal(block uint32, s record.Seal) {
	i := block / sealGroup
	if b.seals[i] == nil {
		b.seals[i] = new(sealfile.Group)
	}
	b.seals[i].Seals[block%sealGroup] = s
	b.loaded |= 1 << i
	b.dirty |= 1 << i
}

// decodeSeals decodes the value of a group of seals in Pebble.
func decodeSeals(id record.BlobID, v []byte) (*sealfile.Group, error) {
	if len(v) != sealGroup*record.SealSize {
		return nil, fmt.Errorf("%w: checksum entry of blob %d has invalid length %d", ErrCorrupt, id, len(v))
	}
	g := new(sealfile.Group)
	for k := range g.Seals {
		g.Seals[k] = record.DecodeSeal(v[k*record.SealSize:])
	}
	return g, nil
}

func (b *blob) deleteKeys(batch *pebble.Batch, id record.BlobID) error {
	if err := batch.Delete(residencyKey(id), nil); err != nil {
		return err
	}
	// A seal group that is not loaded may still exist in Pebble, so it must be deleted too.
	for g := range (b.stored | ^b.loaded&^b.filed.Groups).All() {
		if err := batch.Delete(sealKey(id, g), nil); err != nil {
			return err
		}
	}
	return nil
}
