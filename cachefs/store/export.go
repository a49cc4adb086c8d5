package store

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// ErrBehind means that one replica has not yet applied a change that the other has. The request
// should be retried later.
var ErrBehind = errors.New("replica has not applied the requested change yet")

// ErrGone means that this replica has applied a record that frees the requested blob. The requester
// will apply the same record eventually.
var ErrGone = errors.New("requested blob has been freed")

// Exporter is the part of a Store that reads sealed blocks for other replicas.
type Exporter struct {
	*Store
	exportBuffers sync.Pool // of *[record.ChunkSize]byte
}

// Export returns the requested blocks for a peer. It verifies each block's checksum and omits
// blocks that are absent, evicted or corrupt. It returns ErrBehind if the local blob is older than
// the requester's, and ErrGone if the blob has been freed.
func (s *Exporter) Export(w Want) (Content, error) { return s.exportTo(w, Content{}, s.arena.file) }

// ExportTo is like Export but is meant for a single pass over a volume. It reuses the buffers of
// old, and reads whole chunks with direct I/O, which saves a memory copy and leaves the page cache
// to applications.
func (s *Exporter) ExportTo(w Want, old Content) (Content, error) {
	if w.Bytes() == record.ChunkSize {
		return s.exportTo(w, old, pacedReader{s.arena, s.arena.medium})
	}
	return s.exportTo(w, old, s.arena.file)
}

func (s *Exporter) exportTo(w Want, old Content, arena io.ReaderAt) (Content, error) {
	s.applyMu.Lock()
	c, slot, err := s.exportable(&w, old.Seals)
	s.applyMu.Unlock()
	if err != nil {
		return Content{}, err
	}
	return s.readExport(w, c, slot, old.Data, arena)
}

// ExportAll is like Export for each Want, but waits for Apply only once, so that a rebuild
// progresses under write load. It calls visit with each result, in order, until visit returns an
// error. The Content is valid only until visit returns.
func (s *Exporter) ExportAll(wants []Want, visit func(Want, Content, error) error) error {
	type located struct {
		c    Content
		slot uint32
		err  error
	}
	all := make([]located, len(wants))
	s.applyMu.Lock()
	for i := range all {
		all[i].c, all[i].slot, all[i].err = s.exportable(&wants[i], nil)
	}
	s.applyMu.Unlock()
	buf, _ := s.exportBuffers.Get().(*[record.ChunkSize]byte)
	if buf == nil {
		buf = new([record.ChunkSize]byte)
	}
	defer s.exportBuffers.Put(buf)
	for i, l := range all {
		if l.err == nil {
			l.c, l.err = s.readExport(wants[i], l.c, l.slot, buf[:], pacedReader{s.arena, s.arena.file})
		}
		if err := visit(wants[i], l.c, l.err); err != nil {
			return err
		}
	}
	return nil
}

// readExport adds the data to a result of exportable, in buf if it fits.
func (s *Exporter) readExport(w Want, c Content, slot uint32, buf []byte, arena io.ReaderAt) (Content, error) {
	size := len(c.Seals) * record.BlockSize
	if c.Data = slices.Grow(buf[:0], size)[:size]; exportRuns(&c, arena, slot) {
		return c, nil
	}
	return s.exportQuiesced(w)
}

// exportRuns reads the blocks of c, with one read per run of adjacent blocks. It reports whether
// all blocks match their checksums.
func exportRuns(c *Content, arena io.ReaderAt, slot uint32) bool {
	rest := c.Data
	for first, n := range c.Blocks.Runs() {
		run := rest[:n*record.BlockSize]
		if got, _ := arena.ReadAt(run, offset(slot, first)); got < len(run) {
			return false
		}
		rest = rest[len(run):]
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
func (s *Exporter) exportQuiesced(w Want) (Content, error) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	all, slot, err := s.exportable(&w, nil)
	if err != nil {
		return Content{}, err
	}
	s.blobs.mu.Lock()
	b, err := s.blobs.get(w.Blob, 0, record.ChunkBlocks)
	s.blobs.mu.Unlock()
	if err != nil || b == nil {
		return Content{}, err
	}
	bad, err := s.Scrubber.findBad(w.Blob, b, all.Blocks)
	if err != nil {
		return Content{}, err
	}
	c := Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: all.Last}
	for i, block := range list(all.Blocks) {
		if !bad.Has(block) {
			s.arena.export(&c, slot, block, &all.Seals[i])
		}
	}
	return c, nil
}

// exportable returns the requested blocks that are in the arena, without their data, and their
// slot. It reuses the buffer seals. applyMu must be held.
func (s *Exporter) exportable(w *Want, seals []record.Seal) (c Content, slot uint32, err error) {
	return s.exportSeals(w, seals, (*blob).resident)
}

// exportSeals is like exportable for the requested blocks that pick returns.
func (s *Exporter) exportSeals(w *Want, seals []record.Seal, pick func(*blob) meta.Bitmap,
) (c Content, slot uint32, err error) {
	if err := s.failure(); err != nil {
		return c, 0, err
	}
	if s.arena.replaying() {
		return c, 0, fmt.Errorf("%w: the log is being replayed", ErrBehind)
	}
	row, err := s.db.row(w.Ino, w.Chunk)
	at := lastChange(s.position.Acceptance)
	switch {
	case err != nil:
		return c, 0, err
	case row.Blob != w.Blob && atOrBefore(w.Last, at):
		return c, 0, ErrGone
	case row.Blob != w.Blob || !atOrBefore(w.Last, row.Last):
		return c, 0, fmt.Errorf("%w: requested epoch/seq %d/%d, local data is at %d/%d",
			ErrBehind, w.Last.Epoch, w.Last.Seq, row.Last.Epoch, row.Last.Seq)
	}
	c = Content{Ino: w.Ino, Chunk: w.Chunk, Blob: w.Blob, Last: row.Last, Seals: seals[:0]}
	s.blobs.mu.Lock()
	defer s.blobs.mu.Unlock()
	// An upload or a peer's rebuild must not fill the cache with blobs that are not used locally.
	if s.blobs.entries[w.Blob] == nil {
		defer delete(s.blobs.entries, w.Blob)
	}
	count := uint32(record.ChunkBlocks)
	if w.Blocks.Without(meta.BitmapOf(0, sealGroup)) == (meta.Bitmap{}) {
		count = sealGroup // for a small file, one lookup is cheaper than a scan
	}
	b, err := s.blobs.getUnlocking(w.Blob, 0, count)
	if err != nil || b == nil {
		return c, 0, err
	}
	c.Blocks = row.Blocks.And(pick(b)).And(w.Blocks)
	c.Seals = slices.Grow(c.Seals, c.Blocks.Count())
	for first, n := range c.Blocks.Runs() {
		for i := first; i < first+n; i++ {
			seal := b.seal(i)
			if seal == nil {
				return c, 0, fmt.Errorf("%w: blob %d block %d is present but has no checksum", ErrCorrupt, w.Blob, i)
			}
			c.Seals = append(c.Seals, *seal)
		}
	}
	return c, b.slot, nil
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
