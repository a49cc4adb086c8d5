package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// The receiver of a state transfer cannot tell from a chunk's row which of its blocks have changed.
// The sender can, because each seal names the record that wrote the block. For each chunk that has
// changed since the receiver's state, it lists the blocks that have not, in the same form as blocks
// that it is missing (see missing.go). The receiver keeps those blocks and fetches only the others.

// maxChanged is the number of chunks whose unchanged blocks a state transfer lists. It bounds the
// memory of both replicas. Further chunks are fetched whole.
const maxChanged = 1 << 18

// changedChunks collects the chunks that have changed after a point in the volume's history.
type changedChunks struct {
	since meta.Change // zero if the receiver has no data
	rows  []Want
}

// note adds a key of a state transfer, if it is the row of a changed chunk with several blocks.
func (c *changedChunks) note(key, value []byte) error {
	if c.since == (meta.Change{}) || len(c.rows) == maxChanged {
		return nil
	}
	if lower, _ := meta.ChunkRange(); key[0] != lower[0] {
		return nil
	}
	w, err := decodeChunkRow(key, value)
	if err == nil && !atOrBefore(w.Last, c.since) && w.Blocks.Count() > 1 {
		c.rows = append(c.rows, w)
	}
	return err
}

// unchanged calls visit, in blob order, with the key and value of an entry that lists the unchanged
// blocks of each changed chunk.
func (n *Snapshot) unchanged(ctx context.Context, c *changedChunks, visit func(key, value []byte) error) error {
	slices.SortFunc(c.rows, func(a, b Want) int { return cmp.Compare(a.Blob, b.Blob) })
	for i := range c.rows {
		w := &c.rows[i]
		same, err := n.writtenUpTo(w, c.since)
		if err == nil && !same.blocks.IsZero() {
			l := missingBlocks{w.Ino, w.Chunk, []missingSet{same}}
			err = visit(missingKey(w.Blob), l.append(nil))
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// writtenUpTo returns the blocks of a chunk that were last written at or before a change, and the
// newest of those writes.
func (n *Snapshot) writtenUpTo(w *Want, limit meta.Change) (same missingSet, err error) {
	err = n.scan(sealKey(w.Blob, 0), sealKey(w.Blob, sealGroups), func(key, value []byte) error {
		if len(value) != sealGroup*record.SealSize {
			return fmt.Errorf("%w: checksum entry of blob %d has invalid length %d", ErrCorrupt, w.Blob, len(value))
		}
		for k := range uint32(sealGroup) {
			block, sl := uint32(key[9])*sealGroup+k, record.DecodeSeal(value[k*record.SealSize:])
			if sl.Origin != w.Blob || !w.Blocks.Has(block) {
				continue
			}
			epoch, known, err := n.s.db.epochOf(sl.Incarnation)
			if err != nil {
				return err
			}
			if written := (meta.Change{Epoch: epoch, Seq: sl.Seq}); known && atOrBefore(written, limit) {
				same.blocks.Set(block)
				if atOrBefore(same.since, written) {
					same.since = written
				}
			}
		}
		return nil
	})
	return same, err
}
