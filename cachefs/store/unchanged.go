package store

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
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
	seals, err := n.sealReader()
	if err != nil {
		return err
	}
	defer seals.close() // reads have reported its errors
	for i := range c.rows {
		w := &c.rows[i]
		same, err := seals.writtenUpTo(w, c.since)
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
func (r *sealReader) writtenUpTo(w *Want, limit meta.Change) (same missingSet, _ error) {
	b, err := r.blob(w.Blob)
	if err != nil {
		return same, err
	}
	for _, block := range list(w.Blocks) {
		sl := b.seal(block)
		if sl == nil || sl.Origin != w.Blob {
			continue
		}
		epoch, known, err := r.db.epochOf(sl.Incarnation)
		if err != nil {
			return same, err
		}
		if written := (meta.Change{Epoch: epoch, Seq: sl.Seq}); known && atOrBefore(written, limit) {
			same.blocks.Set(block)
			if atOrBefore(same.since, written) {
				same.since = written
			}
		}
	}
	return same, nil
}
