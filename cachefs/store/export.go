package store

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// ErrBehind means that one replica has not yet applied a change that the other has. The request
// should be retried later.
var ErrBehind = errors.New("replica has not applied the requested change yet")

// ErrGone means that this replica has applied a record that frees the requested blob. The requester
// will apply the same record eventually.
var ErrGone = errors.New("requested blob has been freed")

// Export returns the requested blocks for a peer. It verifies each block's checksum and omits
// blocks that are absent, evicted or corrupt. It returns ErrBehind if the local blob is older than
// the requester's, and ErrGone if the blob has been freed.
func (s *Store) Export(w Want) (Content, error) { return s.exportTo(w, Content{}, s.arena.file) }

// ExportTo is like Export but is meant for a single pass over a volume. It reuses the buffers of
// old, and reads whole chunks with direct I/O, which saves a memory copy and leaves the page cache
// to applications.
func (s *Store) ExportTo(w Want, old Content) (Content, error) {
	if w.Bytes() == record.ChunkSize {
		return s.exportTo(w, old, s.arena.medium)
	}
	return s.exportTo(w, old, s.arena.file)
}

func (s *Store) exportTo(w Want, old Content, arena io.ReaderAt) (Content, error) {
	s.applyMu.Lock()
	row, seals, slot, blocks, err := s.exportable(&w)
	s.applyMu.Unlock()
	if err != nil {
		return Content{}, err
	}
	c := Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: row.Last, Blocks: blocks}
	c.Seals, c.Data = old.Seals[:0], old.Data[:0]
	if blocks.IsZero() || exportRuns(&c, arena, slot, &seals) {
		return c, nil
	}
	return s.exportQuiesced(w)
}

// exportRuns reads the blocks of c, with one read per run of adjacent blocks. It reports whether
// all blocks match their checksums.
func exportRuns(c *Content, arena io.ReaderAt, slot uint32, seals *[record.ChunkBlocks]record.Seal) bool {
	n := c.Blocks.Count()
	c.Seals, c.Data = slices.Grow(c.Seals, n), slices.Grow(c.Data, n*record.BlockSize)[:n*record.BlockSize]
	for first, n := range c.Blocks.Runs() {
		run := c.Data[len(c.Seals)*record.BlockSize:][:n*record.BlockSize]
		if got, _ := arena.ReadAt(run, offset(slot, first)); got < len(run) {
			return false
		}
		c.Seals = append(c.Seals, seals[first:first+n]...)
	}
	for i := range c.Seals {
		if record.Checksum(c.Data[i*record.BlockSize:][:record.BlockSize]) != c.Seals[i].CRC {
			return false
		}
	}
	return true
}

// exportQuiesced repeats an export with Apply blocked, so that a checksum mismatch means corruption
// and not a concurrent write.
func (s *Store) exportQuiesced(w Want) (Content, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	row, seals, slot, blocks, err := s.exportable(&w)
	if err != nil {
		return Content{}, err
	}
	s.blobs.mu.Lock()
	b, err := s.blobs.get(w.Blob, 0, record.ChunkBlocks)
	s.blobs.mu.Unlock()
	if err != nil || b == nil {
		return Content{}, err
	}
	bad, err := s.findBad(w.Blob, b, blocks)
	if err != nil {
		return Content{}, err
	}
	c := Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: row.Last}
	for i := range uint32(record.ChunkBlocks) {
		if blocks.Has(i) && !bad.Has(i) {
			s.arena.export(&c, slot, i, &seals[i])
		}
	}
	return c, nil
}

// exportable returns which of the requested blocks are in the arena, with their slot and seals.
// applyMu must be held.
func (s *Store) exportable(w *Want) (row Want, seals [record.ChunkBlocks]record.Seal, slot uint32, blocks meta.Bitmap, err error) {
	if err := s.failure(); err != nil {
		return row, seals, 0, blocks, err
	}
	if s.arena.replaying() {
		return row, seals, 0, blocks, fmt.Errorf("%w: the log is being replayed", ErrBehind)
	}
	row, err = s.db.row(w.Ino, w.Chunk)
	at := lastChange(s.position.Acceptance)
	switch {
	case err != nil:
		return row, seals, 0, blocks, err
	case row.Blob != w.Blob && atOrBefore(w.Last, at):
		return row, seals, 0, blocks, ErrGone
	case row.Blob != w.Blob || !atOrBefore(w.Last, row.Last):
		return row, seals, 0, blocks, fmt.Errorf("%w: requested epoch/seq %d/%d, local data is at %d/%d",
			ErrBehind, w.Last.Epoch, w.Last.Seq, row.Last.Epoch, row.Last.Seq)
	}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	// An upload or a peer's rebuild must not fill the cache with blobs that are not used locally.
	if s.blobs.entries[w.Blob] == nil {
		defer delete(s.blobs.entries, w.Blob)
	}
	b, err := s.blobs.get(w.Blob, 0, record.ChunkBlocks)
	if err != nil || b == nil {
		return row, seals, 0, blocks, err
	}
	blocks = row.Blocks.And(b.resident()).And(w.Blocks)
	for i := range uint32(record.ChunkBlocks) {
		if blocks.Has(i) {
			seal := b.seal(i)
			if seal == nil {
				return row, seals, 0, blocks, fmt.Errorf("%w: blob %d block %d is present but has no checksum",
					ErrCorrupt, w.Blob, i)
			}
			seals[i] = *seal
		}
	}
	return row, seals, b.slot, blocks, nil
}

// export appends a block to c if the block matches its checksum.
func (a *arena) export(c *Content, slot, block uint32, seal *record.Seal) bool {
	n := len(c.Data)
	c.Data = append(c.Data, make([]byte, record.BlockSize)...)
	if a.read(slot, block, c.Data[n:]) != nil || record.Checksum(c.Data[n:]) != seal.CRC {
		c.Data = c.Data[:n]
		return false
	}
	c.Blocks.Set(block)
	c.Seals = append(c.Seals, *seal)
	return true
}
