package store

import (
	"io"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/diskload"
)

// StartWriteback asks the kernel to start writing the applied content to disk, so that the next
// Checkpoint has less to wait for. It makes nothing durable. On a disk with latency it does nothing,
// because the store itself writes the content in pieces.
func (s *Store) StartWriteback() {
	if !s.arena.load.HasLatency() || s.arena.smooth != nil && s.arena.smooth() {
		disk.StartWriteback(s.arena.file)
	}
}

// pace makes the arena's background I/O yield to applications.
func (a *arena) pace(load *diskload.Disk) {
	if a.load = load; load == nil {
		return
	}
	if a.flusher = load.OpenFlusher(a.file); a.flusher != nil {
		a.writeback = diskload.NewWriteback(a.flusher.Flush)
	}
}

// pacedReader reads the arena for a rebuild or an upload.
type pacedReader struct {
	arena *arena
	idle  io.ReaderAt // used if the read would not delay applications
}

// ReadAt bypasses the page cache on a busy disk, because the kernel would read far ahead.
func (r pacedReader) ReadAt(b []byte, off int64) (int, error) {
	a := r.arena
	switch {
	case len(b) <= diskload.PieceBytes || !a.load.Busy():
		return r.idle.ReadAt(b, off)
	case diskload.Cached(a.file, diskload.Range{Off: off, Len: int64(len(b))}):
		return a.file.ReadAt(b, off)
	}
	return a.load.Transfer(b, off, a.medium.ReadAt)
}

// fill is like place, for blocks from a peer or the bucket. awaited means that a read waits for them.
func (a *arena) fill(slot, block uint32, data []byte, awaited bool) error {
	if awaited || a.flusher == nil || len(data) <= diskload.PieceBytes || !a.load.HasLatency() || !a.load.Busy() {
		return a.place(slot, block, data, awaited)
	}
	if err := a.place(slot, block, data, true); err != nil {
		return err
	}
	a.writeback.Add(diskload.Range{Off: offset(slot, block), Len: int64(len(data))})
	return nil
}
