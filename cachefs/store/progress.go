package store

import (
	"context"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/record"
)

// Progress describes how much data the volume has and how much of it is absent from this replica.
type Progress struct {
	Chunks, Bytes             int64
	AbsentChunks, AbsentBytes int64
}

func (p *Progress) addAbsent(w *Want) {
	if n := w.Blocks.Count(); n > 0 {
		p.AbsentChunks++
		p.AbsentBytes += int64(n) * record.BlockSize
	}
}

// recheckChunks is the number of chunks that Progress rechecks each time that it blocks Apply.
const recheckChunks = 256

// Progress scans all chunks and counts the absent data. If nothing is absent and all filled data is
// durable, it marks the store as complete.
//
// The scan sees the rows as they were when it began, so a chunk that has been overwritten or
// deleted since looks absent. Under write load there is always such a chunk. Progress therefore
// rechecks the chunks that look absent, until it finds one that is. From then on, the count may be
// too high.
func (s *Filler) Progress(ctx context.Context) (Progress, error) {
	var p Progress
	var suspects []Want
	err := s.db.chunks(ctx, nil, func(_ []byte, w Want) (err error) {
		p.Chunks++
		p.Bytes += w.Bytes()
		if w.Blocks, err = s.blobs.absent(&w); err != nil || w.IsZero() {
			return err
		}
		if p.AbsentChunks > 0 {
			p.addAbsent(&w)
		} else if suspects = append(suspects, w); len(suspects) == recheckChunks {
			suspects, err = suspects[:0], s.recheck(suspects, &p)
		}
		return err
	})
	if err == nil {
		err = s.recheck(suspects, &p)
	}
	if err != nil || p.AbsentChunks > 0 || s.Complete() {
		return p, err
	}
	return p, s.complete()
}

// recheck adds to p the blocks of the given chunks that are absent now.
func (s *Filler) recheck(chunks []Want, p *Progress) error {
	if len(chunks) == 0 {
		return nil
	}
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	for i := range chunks {
		w, err := s.absentNow(chunks[i].Ino, chunks[i].Chunk)
		if err != nil {
			return err
		}
		p.addAbsent(&w)
	}
	return nil
}

// complete removes the store's "incomplete" marker. Pebble persists batches in order, so the
// removal cannot become durable before the filled blocks do.
func (s *Filler) complete() error {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	if err := s.failure(); err != nil {
		return err
	}
	s.blobs.mu.RLock()
	unsaved := false
	for _, b := range s.blobs.filled {
		unsaved = unsaved || !b.filled.IsZero()
	}
	s.blobs.mu.RUnlock()
	if unsaved {
		return nil
	}
	err := s.db.pebble.DeleteRange([]byte{keptPrefix}, []byte{missingPrefix + 1}, pebble.NoSync)
	if err == nil {
		err = s.db.pebble.Delete(incompleteKey, pebble.NoSync)
	}
	if err != nil {
		return s.fail(fmt.Errorf("mark the replica as complete: %w", err))
	}
	s.incomplete.Store(false)
	return nil
}
