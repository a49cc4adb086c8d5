package store

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Changes wait here when Pebble's flushes or compactions are behind, and never in Pebble: its write stall ends only when these succeed, so
// after an error of the disk it would hold the caller, and the caller's locks, for ever.
const (
	maxMemTables = 3       // the size of those in memory, in Config.MemTableBytes; up to one more comes between two looks
	maxSublevels = 24      // of level 0: a read may have to look into each
	neverStall   = 1 << 20 // for Pebble's own limits of both
	keyOverhead  = 32      // bytes that a key takes in a memtable beside those in its batch
)

// commit gives Pebble a batch. It does not wait: admit does, before.
func (s *Store) commit(batch *pebble.Batch) error {
	s.unlooked.Add(uint64(batch.Len()) + keyOverhead*uint64(batch.Count()))
	return batch.Commit(pebble.NoSync)
}

// admit is catchUp, once for every memtable's worth of changes. s.mu must not be held.
func (s *Store) admit() error {
	if s.unlooked.Load() < s.cfg.MemTableBytes {
		return s.failure()
	}
	return s.catchUp()
}

// catchUp waits while Pebble is behind and works at it, or until the store stops.
func (s *Store) catchUp() error {
	s.unlooked.Store(0)
	for pause := 100 * time.Microsecond; s.failure() == nil && s.behind(); pause = min(2*pause, patience) {
		time.Sleep(pause)
	}
	return s.failure()
}

func (s *Store) behind() bool {
	m := s.metrics()
	return m.Flush.NumInProgress > 0 && m.MemTable.Size > maxMemTables*s.cfg.MemTableBytes ||
		m.Compact.NumInProgress > 0 && m.Levels[0].Sublevels >= maxSublevels
}
