package store

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// Local keys of a blob: where its content is on this disk, and the seals of its blocks, eight to a value.
const (
	residencyPrefix = meta.LocalPrefix + 1
	sealPrefix      = meta.LocalPrefix + 2
	sealGroup       = 8
	sealGroups      = record.ChunkBlocks / sealGroup
	residencySize   = 8 + 16 + 32
)

// blob is what this replica knows of a blob's content. Guarded by Store.mu.
type blob struct {
	residency
	filled meta.Bitmap                         // blocks that Fill put here since the last checkpoint: Pebble does not know of them
	seals  [sealGroups]*[sealGroup]record.Seal // nil: not loaded, or no block of the group is here
	loaded uint32                              // bit a group: seals[i] is what the store has
	dirty  uint32                              // bit a group: to be put into the batch
	gone   bool                                // freed
	pinned bool                                // part of the batch that is being applied

	evicted  meta.Bitmap // blocks of here that the arena has not
	returned meta.Bitmap // were evicted, and Fill has put them back since the last checkpoint
	marked   bool        // Pebble has an Eviction
}

// residency is which blocks are here, and of which change.
type residency struct {
	slot    uint32
	last    meta.Change
	present meta.Bitmap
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
	return r.present.Append(b)
}

func decodeResidency(b []byte) (residency, error) {
	if len(b) != residencySize {
		return residency{}, fmt.Errorf("%w: blob residency entry has invalid length %d", ErrCorrupt, len(b))
	}
	le := binary.LittleEndian
	return residency{
		slot:    uint32(le.Uint64(b)),
		last:    meta.Change{Epoch: record.Epoch(le.Uint64(b[8:])), Seq: record.Seq(le.Uint64(b[16:]))},
		present: meta.DecodeBitmap(b[24:]),
	}, nil
}

func (b *blob) seal(block uint32) *record.Seal {
	g := b.seals[block/sealGroup]
	if g == nil {
		return nil
	}
	if s := &g[block%sealGroup]; !s.IsZero() {
		return s
	}
	return nil
}

// resident is which blocks can be read here.
func (b *blob) resident() meta.Bitmap { return b.have().Without(b.evicted) }

// unsaved tells that Pebble does not know all that Fill has done.
func (b *blob) unsaved() bool { return !b.filled.IsZero() || !b.returned.IsZero() }

// changed forgets where a block came from, or went: a record has written or punched it.
func (b *blob) changed(block uint32) {
	b.filled.Clear(block)
	b.evicted.Clear(block)
	b.returned.Clear(block)
}

// have is which blocks have their seals here.
func (b *blob) have() meta.Bitmap { return b.present.Or(b.filled) }

// appendSeals encodes a group of seals for Pebble, without those of blocks that are not durable.
func (b *blob) appendSeals(buf []byte, group int) []byte {
	for k := range b.seals[group] {
		s := &b.seals[group][k]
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
		b.seals[i] = new([sealGroup]record.Seal)
	}
	b.seals[i][block%sealGroup] = s
	b.loaded |= 1 << i
	b.dirty |= 1 << i
}

func (b *blob) decodeSeals(id record.BlobID, group int, v []byte) error {
	if len(v) != sealGroup*record.SealSize {
		return fmt.Errorf("%w: checksum entry of blob %d has invalid length %d", ErrCorrupt, id, len(v))
	}
	b.seals[group] = new([sealGroup]record.Seal)
	for k := range b.seals[group] {
		b.seals[group][k] = record.DecodeSeal(v[k*record.SealSize:])
	}
	return nil
}

func (b *blob) deleteKeys(batch *pebble.Batch, id record.BlobID) error {
	if err := batch.Delete(residencyKey(id), nil); err != nil {
		return err
	}
	for g := range sealGroups {
		// A group whose seals are not loaded may be in the store.
		if b.loaded&(1<<g) != 0 && b.seals[g] == nil {
			continue
		}
		if err := batch.Delete(sealKey(id, g), nil); err != nil {
			return err
		}
	}
	return nil
}
