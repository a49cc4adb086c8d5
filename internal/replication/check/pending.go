package check

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// sectorSize is the smallest unit that a disk writes atomically.
const sectorSize = 512

// replayPending applies the entries beyond the known commit index that the replica had applied
// before it crashed. It reports whether the log could be applied.
//
// A replica with peers applies an entry as soon as the group commits it, and writes the commit index
// to the journal later. Applying overwrites blocks of the arena in place, while their new checksums
// stay in memory. After a crash the arena can therefore be ahead of both the metadata and the
// journal's commit index. A running replica learns the commit index from its peers and applies those
// entries again.
//
// The check has no peers, so it uses the arena as evidence: if a block fails its checksum and holds
// data of a pending entry, that entry was applied, so it and all earlier entries were committed.
// Later entries stay unapplied, because the group may still discard them. Corruption of a block that
// a pending entry has not yet reached is still reported.
func (r *replicaCheck) replayPending(ctx context.Context) bool {
	pending, applied := r.log.Open, 0
	acceptance := r.store.Position().Acceptance
	for i, e := range pending {
		if e.Record == nil || !acceptance.Step(e.Record.Kind, e.Record.Name) || !r.reachedArena(e.Record) {
			continue
		}
		if !r.apply(ctx, pending[applied:i+1]) {
			return false
		}
		applied = i + 1
	}
	if applied > 0 {
		r.note(r.path, "log", fmt.Sprintf("indexes %d to %d", pending[0].Index, pending[applied-1].Index),
			"applied before a crash, beyond the journal's last commit index: the replica applies them again when it "+
				"reaches its peers")
	}
	return true
}

// reachedArena reports whether rec has overwritten a block, fully or in part, that the store still
// expects to have its previous content.
func (r *replicaCheck) reachedArena(rec *record.Record) bool {
	stored := make([]byte, record.BlockSize)
	for i := range rec.Ops {
		op := &rec.Ops[i]
		// Operations without Data (holes, frees, placed content) overwrite nothing before a checkpoint.
		for n := range len(op.Data) / record.BlockSize {
			extent, err := r.store.Locate(op.Blob, op.First+uint32(n), 1)
			if err == nil {
				err = r.store.Read(extent, stored) // after a checksum mismatch, stored has the raw block
			}
			if errors.Is(err, store.ErrStale) && holdsPartOf(stored, op.Data[n*record.BlockSize:][:record.BlockSize]) {
				return true
			}
		}
	}
	return false
}

// holdsPartOf reports whether stored can be the result of an interrupted write of block. A power cut
// leaves any subset of the sectors; a short write leaves a prefix.
func holdsPartOf(stored, block []byte) bool {
	for at := 0; at < len(block); at += sectorSize {
		if bytes.Equal(stored[at:at+sectorSize], block[at:at+sectorSize]) {
			return true
		}
	}
	return stored[0] == block[0]
}
