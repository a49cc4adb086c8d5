// Package store holds the applied state of one replica: metadata in Pebble, and file data in a
// sparse file. It applies accepted records and serves reads, but makes no replication decisions.
// Every replica of a volume has a store, whether or not its pod mounts the volume.
//
// After Apply, reads see the records. After Checkpoint, the records survive a power cut. Until
// then, the caller must replay the log from the last checkpoint when it reopens the store. The
// store does not keep records; the journal does.
//
// # Terms
//
//   - A blob is the data of one 1 MiB chunk of a file. The chunk's row is its replicated metadata
//     entry, which names the blob and the blocks that have data.
//   - The arena is the sparse data file. Each blob occupies one 1 MiB slot in it.
//   - A seal is the nonce, authentication tag and checksum of one 4 KiB block. It is kept in Pebble or
//     in the seal file (see filing).
//   - A blob's residency is the replica-local entry that lists its slot and the blocks that are
//     present.
//   - An absent block has data according to the row, but this replica has not received it yet. Fill
//     stores such blocks during a rebuild. An evicted block was removed from the arena to free
//     space and can be fetched from the bucket. A bad block fails its checksum.
//   - Placed data is written directly to the arena instead of passing through the journal.
//   - A state transfer replaces a replica's metadata with that of a peer (Snapshot and Install).
//   - A frozen state is a local point-in-time image of the store, kept until its snapshot is
//     uploaded.
package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/diskload"
)

// ErrCorrupt is wrapped by all errors that mean that this replica's data differs from what was
// written.
var ErrCorrupt = errors.New("replica is corrupt")

const (
	// FormatVersion is the format of the store's Pebble files (see FORMAT.md). It must not exceed
	// what the previous release can open, so that a downgrade remains possible. Only a migration
	// may raise it, never a Pebble upgrade.
	FormatVersion = pebble.FormatValueSeparation
	// OldestFormat and NewestFormat bound the formats that Pebble can open.
	OldestFormat = pebble.FormatMinSupported
	NewestFormat = pebble.FormatNewest
)

// ErrStale is returned by Read if a block fails its checksum, usually because it was overwritten
// after Locate. The caller should locate the block again and retry.
var ErrStale = errors.New("block changed while it was read")

// Config configures a Store.
type Config struct {
	FS         disk.FS
	Dir        string // the replica's directory, in which meta/ and arena are created
	Checkpoint Checkpoint
	Keys       *seal.Keys // nil disables encryption
	Rand       io.Reader  // source of salts for encrypted files; required if Keys is set
	CacheBytes int64      // size of Pebble's block cache; 0 means 20 MiB
	BlobCache  int        // number of blobs to cache, each up to 14 KiB; 0 means 1024
	// MinFiledBlocks is the number of blocks from which a blob has its seals in the seal file; 0 means
	// 32.
	MinFiledBlocks int
	// MemTableBytes is how much metadata Pebble buffers in memory before it flushes; 0 means 4 MiB.
	MemTableBytes uint64
	// Memory, if set, lowers CacheBytes, BlobCache and MemTableBytes to the store's share of it.
	Memory *SharedMemory
	// SurveyAbove is the number of arena slots above which Open leaves the survey of all blobs to the
	// background; 0 means never.
	SurveyAbove uint32
	// Bulk tunes Pebble for a store that is loaded in key order, as by a restore. It makes each
	// checkpoint write more files, so it does not suit a store that serves a volume.
	Bulk bool
	// Offline disables background compactions, for tools that only inspect a store.
	Offline bool
	// Replaceable means that a peer also has the state. If a read then finds corrupt metadata, the
	// store stops so that a state transfer can replace it.
	Replaceable bool
	// FailWhenFull makes a full disk stop the store with ENOSPC. By default, writes wait for free
	// space.
	FailWhenFull bool
	// OnFull is called when a write starts to wait for free disk space. It may be nil.
	OnFull func()
	// Smooth reports whether large writes must avoid delaying the disk's other users, at the cost of
	// throughput. It may be nil.
	Smooth func() bool
	// Load paces checkpoints, scrubs, rebuilds and uploads. It may be nil.
	Load   *diskload.Disk
	Logger *slog.Logger
}

// Checkpoint is a log position up to which the state is durable, with the acceptance state at that
// position.
type Checkpoint struct {
	Index      record.Index
	Acceptance record.Acceptance
}

// Store is the applied state of one replica.
//
// A record reaches the store in these steps:
//
//  1. The caller of Apply has synced the record to this replica's journal.
//  2. record.Acceptance decides whether the record takes effect. The acceptance state is committed
//     in the same batch as the data.
//  3. Blocks are overwritten in place in the arena. A power cut may tear them, but the journal
//     keeps every record since the last checkpoint, so replay can rewrite them.
//  4. Mutations, residency, the applied index and the seals that are not filed go to Pebble in one
//     batch, without a WAL.
//     Pebble flushes at any time, so after a crash it is at some batch boundary between the last
//     checkpoint and the last applied index.
//  5. Checkpoint syncs the arena, flushes Pebble, and then writes and syncs the seal file. The
//     caller makes the index durable and then calls Reclaim.
//
// Replay starts at the checkpoint, not at Pebble's index. For a record at or below Pebble's index,
// replay rewrites only the blocks whose stored seal still matches the record, because an older
// record must not overwrite newer data. A slot freed at index i is reused only after a checkpoint
// at or above i. No slot is reused before the checkpoint that ends replay; until then, new blobs
// extend the arena. Replay may punch blocks before it writes them (see arena.write).
//
// The lock order is applyMu, blobs.mu, arena.mu. frozen.mu is also taken after applyMu and before
// arena.mu.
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
	redoOps   []redoOp     // the operations that replay has collected on its way to opened
	unapplied unapplied
	writes    mergedWrites
	responses responseTable

	deadXattrs deadXattrs

	blobs   blobCache
	batches atomic.Int64 // number of calls to Apply
	counts  counts
	onRead  atomic.Pointer[func(record.BlobID, meta.Bitmap)]

	// The parts do everything except applying records and reading. Each keeps its own state.
	Evictor   *Evictor
	Exporter  *Exporter
	Filler    *Filler
	Freezer   *Freezer
	Reclaimer *Reclaimer
	Scrubber  *Scrubber
	SealMover *SealMover
	Surveyor  *Surveyor
}

var appliedKey = []byte{meta.LocalPrefix, 0}
var responsesKey = []byte{meta.LocalPrefix, 1}
var incompleteKey = []byte{meta.LocalPrefix, 2}
var installingKey = []byte{meta.LocalPrefix, 3}

// Open opens or creates the store in cfg.Dir. The caller must then replay the log from
// cfg.Checkpoint and call EndReplay.
func Open(cfg Config) (*Store, error) {
	db, err := openMeta(cfg)
	if err != nil {
		return nil, err
	}
	s := newStore(db)
	if err := s.load(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.db.metrics() // take a first sample, in case the disk fills up
	if !cfg.FailWhenFull {
		s.db.disk.open()
	}
	return s, nil
}

// newStore returns a store on top of db, without an arena.
func newStore(db *metaDB) *Store {
	s := &Store{stopState: db.stopState, cfg: db.cfg, db: db, blobs: newBlobCache(db)}
	s.Evictor = &Evictor{Store: s, evictions: evictions{unpunched: map[record.BlobID]int{}}}
	s.Exporter, s.Filler, s.Freezer, s.Surveyor = &Exporter{Store: s}, &Filler{Store: s}, &Freezer{Store: s}, &Surveyor{Store: s}
	s.Reclaimer, s.Scrubber, s.SealMover = &Reclaimer{s}, &Scrubber{s}, &SealMover{s}
	return s
}

// load reads the store's position and local state, and opens the arena.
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
	// Replay recomputes the acceptance state, starting at the checkpoint.
	s.position = s.cfg.Checkpoint
	if b, ok, err = s.Get(responsesKey); err != nil {
		return err
	} else if ok {
		if s.responses, err = decodeResponses(b); err != nil {
			return err
		}
	}
	if err := s.Surveyor.loadArena(); err != nil {
		return err
	}
	s.arena.smooth = s.cfg.Smooth
	s.arena.pace(s.cfg.Load)
	s.writes.arena = s.arena
	if err := s.deadXattrs.load(s.db); err != nil {
		return err
	}
	if err := s.Freezer.loadFrozen(); err != nil {
		return err
	}
	// The directory entries of meta/ and arena must be as durable as their contents.
	return disk.SyncDir(s.cfg.FS, s.cfg.Dir)
}

// loadMarks reads the "installing" and "incomplete" markers that Install writes.
func (s *Store) loadMarks() error {
	_, installing, err := s.Get(installingKey)
	if err != nil {
		return err
	}
	if installing {
		return fmt.Errorf("%w: a state transfer was interrupted and must be repeated", ErrCorrupt)
	}
	_, incomplete, err := s.Get(incompleteKey)
	s.Filler.incomplete.Store(incomplete)
	return err
}

// Position returns the last applied index and the acceptance state at that index.
func (s *Store) Position() Checkpoint {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	return s.position
}

// Batches returns the number of calls to Apply. Unlike Position, it does not block while Apply
// waits for free space.
func (s *Store) Batches() int64 { return s.batches.Load() }

// Dir returns the replica's directory.
func (s *Store) Dir() string { return s.cfg.Dir }

// Get returns a copy of the value of key.
func (s *Store) Get(key []byte) ([]byte, bool, error) {
	return s.db.get(key)
}

// Scan calls visit for each key in [lower, upper), in order, until visit returns an error. The key
// and value are valid only until visit returns.
func (s *Store) Scan(lower, upper []byte, visit func(key, value []byte) error) error {
	return s.db.scan(lower, upper, visit)
}

// SetReplaceable changes Config.Replaceable, as peers join and leave.
func (s *Store) SetReplaceable(to bool) { s.db.replaceable.Store(to) }

// Stopped reports whether the store has stopped after an error. Writes then return that error.
func (s *Store) Stopped() bool { return s.failure() != nil }

// Close closes the store's files. It does not make changes durable; use Checkpoint for that.
func (s *Store) Close() error {
	s.Surveyor.survey.close()
	s.db.beginClose()
	s.deadXattrs.close()
	err := errors.Join(s.Freezer.frozen.close(), s.db.close())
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
