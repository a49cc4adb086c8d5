package store

import (
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// NoteRead calls the OnRead callback for blocks that were read from somewhere other than the arena.
func (s *Store) NoteRead(id record.BlobID, blocks meta.Bitmap) {
	if read := s.onRead.Load(); read != nil {
		(*read)(id, blocks)
	}
}
