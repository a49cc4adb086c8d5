package store

import (
	"encoding/binary"
	"fmt"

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
	slot uint32
	last meta.Change
	here meta.Bitmap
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
	return r.here.Append(b)
}

func decodeResidency(b []byte) (residency, error) {
	if len(b) != residencySize {
		return residency{}, fmt.Errorf("%w: residency of %d bytes", ErrDamaged, len(b))
	}
	le := binary.LittleEndian
	return residency{
		slot: uint32(le.Uint64(b)),
		last: meta.Change{Epoch: record.Epoch(le.Uint64(b[8:])), Seq: record.Seq(le.Uint64(b[16:]))},
		here: meta.DecodeBitmap(b[24:]),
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
func (b *blob) have() meta.Bitmap { return b.here.Or(b.filled) }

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

// blob returns what is known of id with the seals of blocks [first, first+count) loaded; nil if nothing of it is here. s.mu must
// be held for writing.
func (s *Store) blob(id record.BlobID, first, count uint32) (*blob, error) {
	b, ok := s.blobs[id]
	if !ok {
		v, found, err := s.Get(residencyKey(id))
		if err != nil || !found {
			return nil, err
		}
		r, err := decodeResidency(v)
		if err != nil {
			return nil, err
		}
		evicted, err := s.loadEvicted(id)
		if err != nil {
			return nil, err
		}
		b = &blob{residency: r, evicted: evicted, marked: !evicted.IsZero()}
		s.remember(id, b)
	}
	if count == 0 {
		return b, nil
	}
	if count == record.ChunkBlocks && b.loaded == 0 {
		if err := s.loadAllSeals(id, b); err != nil {
			return nil, err
		}
	}
	for i := first / sealGroup; i <= (first+count-1)/sealGroup; i++ {
		if b.loaded&(1<<i) != 0 {
			continue
		}
		if err := s.loadSeals(id, b, int(i)); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func (s *Store) loadSeals(id record.BlobID, b *blob, group int) error {
	v, found, err := s.Get(sealKey(id, group))
	if found && err == nil {
		err = b.decodeSeals(id, group, v)
	}
	if err == nil {
		b.loaded |= 1 << group
	}
	return err
}

// loadAllSeals costs one search of Pebble's files in place of one for each group.
func (s *Store) loadAllSeals(id record.BlobID, b *blob) error {
	err := s.Scan(sealKey(id, 0), sealKey(id, sealGroups), func(key, value []byte) error {
		return b.decodeSeals(id, int(key[9]), value)
	})
	if err == nil {
		b.loaded = ^uint32(0)
	}
	return err
}

func (b *blob) decodeSeals(id record.BlobID, group int, v []byte) error {
	if len(v) != sealGroup*record.SealSize {
		return fmt.Errorf("%w: seals of blob %d: %d bytes", ErrDamaged, id, len(v))
	}
	b.seals[group] = new([sealGroup]record.Seal)
	for k := range b.seals[group] {
		b.seals[group][k] = record.DecodeSeal(v[k*record.SealSize:])
	}
	return nil
}

// evictionProbes bounds the search for blobs to evict from the cache. During a restore or rebuild,
// nearly all cached blobs are pinned, and a full search for each new blob would be quadratic.
const evictionProbes = 8

// remember adds b to the cache. If the cache is full, it samples a few entries and evicts those
// that are not pinned. Pinned blobs have changes that are not in Pebble yet, so the cache may
// exceed its limit until the next checkpoint.
func (s *Store) remember(id record.BlobID, b *blob) {
	probes := int64(0)
	for other, o := range s.blobs {
		if len(s.blobs) < s.cfg.BlobCache || probes == evictionProbes {
			break
		}
		if probes++; !o.pinned {
			delete(s.blobs, other)
		}
	}
	s.counts.probes.Add(probes)
	s.blobs[id] = b
}
