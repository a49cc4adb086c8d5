package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// The sender of a state transfer may itself be missing blocks, because the replica that had them is
// unavailable or lost. The receiver must then not drop those blocks merely because its blob is
// outdated: it may be the last replica that has them.
//
// A replica therefore records, for each chunk with absent blocks, the blob's last change at the
// time of its own state transfer. A block that is still absent has not been written since then,
// because Apply would have made it present. Send includes this information in the stream, and
// Install keeps such blocks if its blob is at or after that change.

// missingPrefix, followed by a blob ID, is the key of the blocks that were absent when a state
// transfer was installed. The value is an encoded missingBlocks.
const missingPrefix = meta.LocalPrefix + 4

// missingBlocks lists the absent blocks of one chunk.
type missingBlocks struct {
	ino   meta.Ino
	chunk uint64
	parts []missingSet
}

// missingSet is a set of absent blocks that have not been modified since a given change of their
// blob.
type missingSet struct {
	since  meta.Change
	blocks meta.Bitmap
}

const (
	missingHeaderSize = 16
	missingSetSize    = 16 + 32
)

func missingKey(id record.BlobID) []byte {
	return binary.BigEndian.AppendUint64([]byte{missingPrefix}, uint64(id))
}

func (l *missingBlocks) append(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(le.AppendUint64(b, uint64(l.ino)), l.chunk)
	for i := range l.parts {
		b = le.AppendUint64(le.AppendUint64(b, uint64(l.parts[i].since.Epoch)), uint64(l.parts[i].since.Seq))
		b = l.parts[i].blocks.Append(b)
	}
	return b
}

func decodeMissing(b []byte) (l missingBlocks, err error) {
	if len(b) <= missingHeaderSize || (len(b)-missingHeaderSize)%missingSetSize != 0 || len(b) > missingHeaderSize+record.ChunkBlocks*missingSetSize {
		return l, fmt.Errorf("%w: list of missing blocks has invalid length %d", ErrMalformed, len(b))
	}
	le := binary.LittleEndian
	l.ino, l.chunk = meta.Ino(le.Uint64(b)), le.Uint64(b[8:])
	for b = b[missingHeaderSize:]; len(b) > 0; b = b[missingSetSize:] {
		since := meta.Change{Epoch: record.Epoch(le.Uint64(b)), Seq: record.Seq(le.Uint64(b[8:]))}
		l.parts = append(l.parts, missingSet{since, meta.DecodeBitmap(b[16:])})
	}
	return l, nil
}

// within returns l restricted to the given blocks.
func (l *missingBlocks) within(blocks meta.Bitmap) missingBlocks {
	left := missingBlocks{ino: l.ino, chunk: l.chunk}
	for _, p := range l.parts {
		if p.blocks = p.blocks.And(blocks); !p.blocks.IsZero() {
			left.parts = append(left.parts, p)
			blocks = blocks.Without(p.blocks)
		}
	}
	return left
}

// add records that blocks have not been modified since a change. It skips blocks that l already
// lists.
func (l *missingBlocks) add(since meta.Change, blocks meta.Bitmap) {
	for _, p := range l.parts {
		blocks = blocks.Without(p.blocks)
	}
	if !blocks.IsZero() {
		l.parts = append(l.parts, missingSet{since, blocks})
	}
}

// Unchanged returns the absent blocks of a blob that are known not to have been modified since the
// change at.
func (s *Filler) Unchanged(id record.BlobID, absent meta.Bitmap, at meta.Change) (same meta.Bitmap, _ error) {
	value, ok, err := s.Get(missingKey(id))
	if err != nil || !ok {
		return same, err
	}
	l, err := decodeMissing(value)
	for _, p := range l.parts {
		if atOrBefore(p.since, at) {
			same = same.Or(p.blocks.And(absent))
		}
	}
	return same, err
}

// absences calls visit, in blob order, with the key and value of each missingBlocks entry,
// restricted to the blocks that are still absent.
func (n *Snapshot) absences(visit func(key, value []byte) error) error {
	return n.scan([]byte{missingPrefix}, []byte{missingPrefix + 1}, func(key, value []byte) error {
		all, err := decodeMissing(value)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		id, rowKey := keyBlob(key), meta.ChunkKey(all.ino, all.chunk)
		row, ok, err := n.get(rowKey)
		if err != nil || !ok {
			return err
		}
		w, err := decodeChunkRow(rowKey, row)
		if err != nil || w.Blob != id {
			return err // the blob has since been freed
		}
		v, ok, err := n.get(residencyKey(id))
		if err != nil {
			return err
		}
		if ok {
			r, err := decodeResidency(v)
			if err != nil {
				return err
			}
			w.Blocks = w.Blocks.Without(r.present)
		}
		left := all.within(w.Blocks)
		if len(left.parts) == 0 {
			return nil
		}
		return visit(key, left.append(nil))
	})
}

func (n *Snapshot) get(key []byte) ([]byte, bool, error) {
	v, closer, err := n.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("read metadata for state transfer: %w", markCorruption(err))
	}
	return bytes.Clone(v), true, closer.Close()
}

// takeMissing processes the sender's list of missing blocks for one chunk, and keeps the local
// blocks among them that are recent enough. All chunk rows precede these keys in the stream.
func (in *install) takeMissing(key, value []byte) error {
	if len(key) != 9 {
		return fmt.Errorf("%w: state transfer has invalid key %x", ErrMalformed, key)
	}
	theirs, err := decodeMissing(value)
	if err != nil {
		return err
	}
	if in.revised == nil {
		in.revised = map[record.BlobID]residency{}
		// Commit first, because the lookups below must see the rows and the entries that keep
		// wrote.
		if err := in.commit(); err != nil {
			return err
		}
	}
	id := keyBlob(key)
	w, err := in.db.row(theirs.ino, theirs.chunk)
	if err != nil || w.Blob != id {
		return err
	}
	r, present, err := in.holds(&w, &theirs)
	if err != nil {
		return err
	}
	left := theirs.within(w.Blocks.Without(present))
	left.add(w.Last, w.Blocks.Without(present))
	if len(left.parts) == 0 {
		err = in.batch.Delete(missingKey(id), nil)
	} else {
		err = in.set(missingKey(id), left.append(nil))
	}
	if err != nil || r == nil || present.IsZero() {
		return err
	}
	in.absent -= int64(present.Count()) * record.BlockSize
	return in.reduce(&w, *r, present)
}

// holds returns the local blocks of a chunk that can be kept. r is the residency that must be
// updated for them, or nil if keep has already kept the blob.
func (in *install) holds(w *Want, theirs *missingBlocks) (r *residency, present meta.Bitmap, err error) {
	v, ok, err := in.db.get(residencyKey(w.Blob))
	if err != nil || !ok {
		return nil, present, err
	}
	have, err := decodeResidency(v)
	if err != nil {
		return nil, present, err
	}
	_, stays, err := in.db.get(keptKey(w.Blob))
	if err != nil || stays {
		return nil, have.present.And(w.Blocks), err
	}
	if usable, err := in.usable(w.Blob, &have); !usable {
		return nil, present, err
	}
	for _, p := range theirs.parts {
		if atOrBefore(p.since, have.last) {
			present = present.Or(have.present.And(p.blocks).And(w.Blocks))
		}
	}
	return &have, present, nil
}

// reduce drops all blocks of a blob except the kept ones. The blob's last change is only advanced
// in finish, so that a repeated Install after an interruption evaluates the blocks in the same way.
func (in *install) reduce(w *Want, r residency, present meta.Bitmap) error {
	b := blob{residency: r}
	if err := in.db.readSeals(w.Blob, &r, sealfile.AllGroups, &b.seals); err != nil {
		return in.db.checkSealError(err)
	}
	// The changed groups go to Pebble, because the journal cannot restore them in the seal file.
	for _, block := range list(r.present.Without(present)) {
		b.setSeal(block, record.Seal{})
	}
	for g := range b.dirty.All() {
		r.filed.Remove(g, b.seals[g])
	}
	if _, err := b.saveSeals(in.batch, w.Blob, nil); err != nil {
		return err
	}
	r.present = present
	if err := in.batch.Set(residencyKey(w.Blob), r.append(nil), nil); err != nil {
		return err
	}
	r.last = w.Last
	in.revised[w.Blob] = r
	in.saved++
	return in.set(keptKey(w.Blob), chunkOf(w))
}
