package store

import (
	"context"

	"github.com/remora-storage/remora/cachefs/meta"
)

// A store is covered by an earlier state of its volume if none of its absent blocks has changed since
// that state. A snapshot of the state then has all of them. Apply makes every block that it writes
// present, so a store stays covered until its next state transfer.

// MissingSince is like Missing, but omits the blocks that are unchanged since the change at.
func (s *Filler) MissingSince(ctx context.Context, at meta.Change, after Cursor, n int) (wants []Want, next Cursor, err error) {
	return s.db.pageOfChunks(ctx, after, n, func(w *Want) (meta.Bitmap, error) { return s.absentSince(w, at) })
}

// absentSince returns the blocks of w that are absent, and may have changed since the change at.
func (s *Filler) absentSince(w *Want, at meta.Change) (meta.Bitmap, error) {
	absent, err := s.blobs.absent(w)
	if err != nil || absent.IsZero() {
		return absent, err
	}
	unchanged, err := s.Unchanged(w.Blob, absent, at)
	return absent.Without(unchanged), err
}

// CoveredBy reports whether the store is covered by the volume's state at the change at. The result is
// durable after the next checkpoint.
func (s *Filler) CoveredBy(ctx context.Context, at meta.Change) (bool, error) {
	for after := Cursor(nil); ; {
		suspects, next, err := s.MissingSince(ctx, at, after, recheckChunks)
		if err != nil {
			return false, err
		}
		if covered, err := s.coveredNow(suspects, at); err != nil || !covered || next == nil {
			return covered, err
		}
		after = next
	}
}

// coveredNow rechecks chunks that a scan has found, which may have been overwritten or deleted since.
func (s *Filler) coveredNow(chunks []Want, at meta.Change) (bool, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	for i := range chunks {
		w, err := s.db.row(chunks[i].Ino, chunks[i].Chunk)
		if err == nil && w.Blob != 0 {
			w.Blocks, err = s.absentSince(&w, at)
		}
		if err != nil || !w.IsZero() {
			return false, err
		}
	}
	return true, nil
}

// Present returns the blocks of a peer's request that are not absent here. It does not wait for Apply,
// so the result is only a hint.
func (s *Filler) Present(request Want) (meta.Bitmap, error) {
	w, err := s.db.row(request.Ino, request.Chunk)
	if err != nil || w.Blob != request.Blob || w.Blob == 0 {
		return meta.Bitmap{}, err
	}
	absent, err := s.blobs.absent(&w)
	return request.Blocks.And(w.Blocks).Without(absent), err
}
