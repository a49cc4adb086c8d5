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
func (db *metaDB) commit(batch *pebble.Batch) error {
	db.uncheckedBytes.Add(uint64(batch.Len()) + keyOverhead*uint64(batch.Count()))
	return batch.Commit(pebble.NoSync)
}

// admit is catchUp, once for every memtable's worth of changes. s.blobs.mu must not be held.
func (db *metaDB) admit() error {
	if db.uncheckedBytes.Load() < db.cfg.MemTableBytes {
		return db.failure()
	}
	return db.waitForBacklog()
}

// catchUp waits while Pebble is behind and works at it, or until the store stops.
func (db *metaDB) waitForBacklog() error {
	db.uncheckedBytes.Store(0)
	for pause := 100 * time.Microsecond; db.failure() == nil && db.backlogged(); pause = min(2*pause, retryInterval) {
		time.Sleep(pause)
	}
	return db.failure()
}

func (db *metaDB) backlogged() bool {
	m := db.metrics()
	return m.Flush.NumInProgress > 0 && m.MemTable.Size > maxMemTables*db.cfg.MemTableBytes ||
		m.Compact.NumInProgress > 0 && m.Levels[0].Sublevels >= maxSublevels
}
