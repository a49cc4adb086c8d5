// Package store is one replica's state: Pebble for metadata, a sparse file (the arena) for blobs. It applies accepted records and
// reads; it decides nothing. Every replica of a volume runs it, whether or not its pod mounts the volume.
//
// The package promises: after Apply, Get and ReadBlocks see the records; after Checkpoint they survive a power cut, and before
// that whoever opens the store again replays the log from the last checkpoint. It does not keep records: the journal does.
package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
)

// ErrDamaged is the cause of errors that mean: this replica's copy is not what was written.
var ErrCorrupt = errors.New("replica is corrupt")

const (
	// FormatVersion is that of Pebble's files here (FORMAT.md). It is no higher than what the release before this one opens, so that a volume can
	// go back to that one: a newer Pebble does not raise it, a migration does.
	FormatVersion = pebble.FormatValueSeparation
	// OldestFormat and NewestFormat are what Pebble opens.
	OldestFormat = pebble.FormatMinSupported
	NewestFormat = pebble.FormatNewest
)

// ErrStale is returned by ReadBlocks when a block changed between the look at its seal and the read: look again.
var ErrStale = errors.New("block changed while it was read")

// Config of a store.
type Config struct {
	FS         disk.FS
	Dir        string // the replica's directory; meta/ and arena are made in it
	Checkpoint Checkpoint
	Keys       *seal.Keys // nil: sealing is off
	Rand       io.Reader  // salts of sealed files; needed with Keys
	CacheBytes int64      // of Pebble's block cache; 0 means 20 MiB
	BlobCache  int        // blobs whose seals are in memory; 0 means 1024 (at most 14 KiB each)
	// MemTableBytes of metadata are kept in memory before Pebble writes them by itself; 0 means 4 MiB.
	MemTableBytes uint64
	// Offline is for programs that look at a store once: Pebble does not rewrite its files in the background.
	Offline bool
	// Replaceable: a peer has the state, too. Damage of the metadata that a read finds stops the store, so that somebody replaces it.
	Replaceable bool
	// FailWhenFull makes a full disk stop the store with ENOSPC. By default, changes wait for space.
	FailWhenFull bool
	// OnFull is called when changes begin to wait for space on the disk; may be nil.
	OnFull func()
	Logger *slog.Logger
}

// Checkpoint is the position up to which the state is durable, with the acceptance state there.
type Checkpoint struct {
	Index      record.Index
	Acceptance record.Acceptance
}

// Store is one replica's state.
//
// How a record gets into it (Apply), and what makes that safe:
//  1. The record is durable in this replica's journal: Apply's caller has synced it.
//  2. acceptance decides whether it counts; the same state is in the batch, so it moves with the data.
//  3. Blocks are written to their slot in the arena, over the old ones: a power cut may tear them, and replay writes them again,
//     because the journal keeps every record since the last checkpoint.
//  4. Mutations, seals, residency and the applied index go to Pebble in one batch, without a WAL. Pebble flushes when it likes, so
//     after a crash it is at some index between the last checkpoint and the last applied one, and never between two records of
//     a batch.
//  5. Checkpoint syncs the arena, then flushes Pebble. Its caller makes the index durable, then calls Reclaim.
//
// Replay starts at the checkpoint, not at the index that Pebble has: of a record at or below Pebble's index only the blocks are
// written again, and only those whose seal in the store is still the record's own (the block of an older record would overwrite
// a newer one). Slots freed at index i are given out again only after a checkpoint at or above i, and none is given out before
// the checkpoint that ends replay: until then new blobs go behind the end of the arena. Blocks that replay writes are punched first:
// see arena.write.
type Store struct {
	*stopState // shared with db

	cfg   Config
	db    *metaDB
	arena *arena

	// applyMu serializes Apply, Checkpoint and all other changes. It is first in the lock order and is held
	// during disk I/O.
	applyMu   sync.Mutex
	position  Checkpoint   // the last applied entry
	opened    record.Index // the index that Pebble had applied when the store was opened
	responses responseTable
	evictions evictions

	blobs  blobCache
	frozen frozenStates

	incomplete atomic.Bool  // set after Install, while blocks may be absent
	batches    atomic.Int64 // number of calls to Apply
	counts     counts
	onRead     atomic.Pointer[func(record.BlobID, meta.Bitmap)]
}

var appliedKey = []byte{meta.LocalPrefix, 0}
var responsesKey = []byte{meta.LocalPrefix, 1}
var incompleteKey = []byte{meta.LocalPrefix, 2}
var installingKey = []byte{meta.LocalPrefix, 3}

// Open opens or makes the store in cfg.Dir. The caller then applies the log from cfg.Checkpoint on, and calls EndReplay.
func Open(cfg Config) (*Store, error) {
	db, err := openMeta(cfg)
	if err != nil {
		return nil, err
	}
	s := newStore(db)
	if err := s.load(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.db.metrics() // so that there are some, should the disk be full
	if !cfg.FailWhenFull {
		s.db.disk.open()
	}
	return s, nil
}

// newStore returns a store on top of db, without an arena.
func newStore(db *metaDB) *Store {
	return &Store{stopState: db.stopState, cfg: db.cfg, db: db, blobs: newBlobCache(db)}
}

// load reads the position of the store and finds which slots are taken.
func (s *Store) load() error {
	s.position = s.cfg.Checkpoint
	if err := s.loadMarks(); err != nil {
		return err
	}
	b, ok, err := s.Get(appliedKey)
	if err != nil {
		return err
	}
	if ok {
		if s.opened, s.position.Acceptance, err = decodeApplied(b); err != nil {
			return err
		}
	}
	if s.opened < s.cfg.Checkpoint.Index {
		return fmt.Errorf("%w: metadata is at index %d, behind the checkpoint at %d", ErrCorrupt, s.opened, s.cfg.Checkpoint.Index)
	}
	// Replay decides again, from the checkpoint on, what was accepted.
	s.position = s.cfg.Checkpoint
	if b, ok, err = s.Get(responsesKey); err != nil {
		return err
	} else if ok {
		if s.responses, err = decodeResponses(b); err != nil {
			return err
		}
	}
	used, end, err := s.usedSlots()
	if err == nil {
		err = s.checkArena(end, len(used))
	}
	if err != nil {
		return err
	}
	if s.arena, err = openArena(s.db.disk, filepath.Join(s.cfg.Dir, "arena"), used); err != nil {
		return err
	}
	if err := s.loadEvictions(); err != nil {
		return err
	}
	if err := s.loadFrozen(); err != nil {
		return err
	}
	// The names of meta/ and arena must survive what is in them.
	return disk.SyncDir(s.cfg.FS, s.cfg.Dir)
}

// loadMarks reads what Install left.
func (s *Store) loadMarks() error {
	_, installing, err := s.Get(installingKey)
	if err != nil {
		return err
	}
	if installing {
		return fmt.Errorf("%w: a state transfer was interrupted and must be repeated", ErrCorrupt)
	}
	_, incomplete, err := s.Get(incompleteKey)
	s.incomplete.Store(incomplete)
	return err
}

// Position is the last applied record, and the acceptance state there.
func (s *Store) Position() Checkpoint {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	return s.position
}

// Batches counts the calls of Apply. Unlike Position, it does not wait for one that waits for room.
func (s *Store) Batches() int64 { return s.batches.Load() }

// Dir is the replica's directory.
func (s *Store) Dir() string { return s.cfg.Dir }

// Get returns a copy of the value of key.
func (s *Store) Get(key []byte) ([]byte, bool, error) {
	return s.db.get(key)
}

// Scan calls visit for the keys in [lower, upper), in order, until it returns an error. Key and value are valid only until visit
// returns.
func (s *Store) Scan(lower, upper []byte, visit func(key, value []byte) error) error {
	return s.db.scan(lower, upper, visit)
}

// MayBeReplaced says that from now on a peer has the state, too (Config.Replaceable).
func (s *Store) MayBeReplaced() { s.db.replaceable.Store(true) }

// Stopped tells that the store has stopped after an error: what writes to it is told why.
func (s *Store) Stopped() bool { return s.failure() != nil }

// Close gives the files back. It makes nothing durable: Checkpoint does.
func (s *Store) Close() error {
	s.db.beginClose()
	err := errors.Join(s.frozen.close(), s.db.close())
	if s.arena != nil {
		err = errors.Join(err, s.arena.close())
	}
	return err
}

func encodeApplied(b []byte, c Checkpoint) []byte {
	return c.Acceptance.Append(binary.LittleEndian.AppendUint64(b, uint64(c.Index)))
}

func decodeApplied(b []byte) (record.Index, record.Acceptance, error) {
	if len(b) < 8 {
		return 0, record.Acceptance{}, fmt.Errorf("%w: applied index has invalid length %d", ErrCorrupt, len(b))
	}
	a, err := record.DecodeAcceptance(b[8:])
	return record.Index(binary.LittleEndian.Uint64(b)), a, err
}
