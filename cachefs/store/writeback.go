package store

import "github.com/remora-storage/remora/disk"

// StartWriteback asks the kernel to start writing the applied content to disk, so that the next
// Checkpoint has less to wait for. It makes nothing durable.
func (s *Store) StartWriteback() { disk.StartWriteback(s.arena.file) }
