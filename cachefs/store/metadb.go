package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/cachefs/seal/sealfs"
	"github.com/remora-storage/remora/disk"
)

// metaDB is the Pebble database of a store, together with the file system wrappers below it and the
// write backpressure above it. It works without an arena, so Install and VerifyTable use it alone.
type metaDB struct {
	*stopState

	cfg    Config
	disk   *retryFS          // holds the metadata and the arena
	last   *manifestFailStop // the file system directly below Pebble
	memory *storeMemory
	pebble *pebble.DB
	seals  *filing // shared with the frozen states
	// cursors serves point lookups in a frozen state and during Store.ReadInOrder. Otherwise it is
	// nil.
	cursors  atomic.Pointer[cursors]
	readOnly bool // set for a frozen state

	replaceable    atomic.Bool   // set by Config.Replaceable or Store.SetReplaceable
	uncheckedBytes atomic.Uint64 // bytes committed since the last check of Pebble's backlog
	sampler        sampler
	compactions    *compactionScheduler
	epochs         sync.Map // caches epochOf: record.Incarnation to record.Epoch

	saltsMu     sync.RWMutex
	saltsClosed bool // set on shutdown, after which salts cannot be read
}

// newMetaDB returns a metaDB whose Pebble database is not open yet.
func newMetaDB(cfg Config, on *retryFS, memory *storeMemory) *metaDB {
	stop := &stopState{logger: cfg.Logger, stopped: make(chan struct{})}
	return &metaDB{stopState: stop, cfg: cfg, disk: on, memory: memory, compactions: newCompactionScheduler()}
}

// get implements Store.Get.
func (db *metaDB) get(key []byte) ([]byte, bool, error) {
	if c := db.cursorsFor(key); c != nil {
		value, ok, err := c.get(key)
		if err != nil {
			return nil, false, fmt.Errorf("read metadata: %w", db.checkReadError(err))
		}
		return value, ok, nil
	}
	v, closer, err := db.pebble.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("read metadata: %w", db.checkReadError(err))
	}
	b := append([]byte(nil), v...)
	return b, true, closer.Close()
}

// scan implements Store.Scan.
func (db *metaDB) scan(lower, upper []byte, visit func(key, value []byte) error) error {
	return db.scanOf(db.pebble, lower, upper, visit)
}

// scanOf is like scan, for the database or a snapshot of it.
func (db *metaDB) scanOf(from pebble.Reader, lower, upper []byte, visit func(key, value []byte) error) error {
	it, err := from.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return fmt.Errorf("scan metadata: %w", db.checkReadError(err))
	}
	for ok := it.First(); ok; ok = it.Next() {
		if err := visit(it.Key(), it.Value()); err != nil {
			return errors.Join(err, it.Close())
		}
	}
	if err := it.Error(); err != nil {
		return errors.Join(fmt.Errorf("scan metadata: %w", db.checkReadError(err)), it.Close())
	}
	return it.Close()
}

// scanFew is like scan, for a range of a few keys. visit must not read the database.
func (db *metaDB) scanFew(lower, upper []byte, visit func(key, value []byte) error) error {
	c := db.cursorsFor(lower)
	if c == nil {
		return db.scan(lower, upper, visit)
	}
	if err := c.scan(lower, upper, visit); err != nil {
		return fmt.Errorf("scan metadata: %w", db.checkReadError(err))
	}
	return nil
}

// openMeta opens only the metadata database, without the arena.
func openMeta(cfg Config) (*metaDB, error) {
	memory := openMemory(cfg)
	cfg.MemTableBytes = memory.memTableBytes
	if cfg.BlobCache == 0 {
		cfg.BlobCache = 1024
	}
	cfg.MinFiledBlocks = cmp.Or(cfg.MinFiledBlocks, minFiledBlocks)
	on := &retryFS{FS: cfg.FS, logger: cfg.Logger, onFull: cfg.OnFull}
	db := newMetaDB(cfg, on, memory)
	db.replaceable.Store(cfg.Replaceable)
	dir, options := filepath.Join(cfg.Dir, "meta"), db.pebbleOptions()
	var err error
	if db.pebble, err = pebble.Open(dir, options); err != nil {
		memory.close()
		return nil, fmt.Errorf("open metadata of %s: %w", cfg.Dir, openError(options, dir, db.markBadSector(err)))
	}
	if db.seals, err = openFiling(db); err != nil {
		defer memory.close()
		return nil, errors.Join(err, db.pebble.Close())
	}
	db.last.open()
	// Register the salt source only now, because the keys may be used at any time to decrypt peer
	// messages.
	cfg.Keys.SaltsFrom(db.salt)
	return db, nil
}

// checkReadError classifies an error from a Pebble read. It stops the store if the error is
// corruption and a peer can replace the state.
func (db *metaDB) checkReadError(err error) error {
	if err = markCorruption(db.markBadSector(err)); db.replaceable.Load() && errors.Is(err, ErrCorrupt) {
		_ = db.fail(fmt.Errorf("metadata: %w", err)) // the reader receives the original error
	}
	return err
}

// flush makes all of Pebble's committed batches durable.
func (db *metaDB) flush() error {
	if err := db.waitForBacklog(); err != nil { // even a small flush adds a file to level 0
		return err
	}
	flushed, err := db.pebble.AsyncFlush()
	if err != nil {
		return db.fail(fmt.Errorf("checkpoint: %w", err))
	}
	select {
	case <-flushed:
	case <-db.stopped: // Pebble retries a failed flush forever
	}
	return db.failure()
}

func (db *metaDB) pebbleOptions() *pebble.Options {
	last := &manifestFailStop{FS: db.disk, stop: db.manifestFailed}
	db.last = last
	fs := disk.FS(last)
	if db.cfg.Keys != nil {
		fs = sealfs.New(fs, db.cfg.Keys, db.cfg.Rand)
	}
	o := &pebble.Options{
		FS:                          fs,
		Cache:                       db.memory.cache,
		DisableWAL:                  true,
		FormatMajorVersion:          FormatVersion,
		MemTableSize:                db.cfg.MemTableBytes,
		MemTableStopWritesThreshold: neverStall,
		L0CompactionThreshold:       2 * compactAtSublevels,
		// Pebble's periodic writeback hint would be a full sync of an encrypted file, and would leave
		// a short frame, which makes the table slow to open.
		BytesPerSync:          1 << 30,
		L0StopWritesThreshold: neverStall,
		MaxOpenFiles:          256,
		// Without this check, Pebble would create a new database and delete the files that it does
		// not know.
		ErrorIfNotExists: db.cfg.Checkpoint.Index > 0,
		Logger:           pebbleLogger{db.cfg.Logger, last},
		EventListener: &pebble.EventListener{
			// Stop the store instead of letting Pebble retry. After a failed fsync, a second fsync
			// may succeed without having written anything.
			BackgroundError: func(err error) { db.fail(fmt.Errorf("metadata: %w", err)) },
			// Without this handler, Pebble would terminate the process.
			DataCorruption: func(i pebble.DataCorruptionInfo) {
				db.fail(fmt.Errorf("%w: metadata: %s: %w", ErrCorrupt, i.Path, i.Details))
			},
		},
	}
	db.sampler.watch(o.EventListener)
	o.CompactionConcurrencyRange = func() (lower, upper int) { return 1, 1 }
	o.Experimental.CompactionScheduler = db.compactions
	o.DisableAutomaticCompactions = db.cfg.Offline
	if db.cfg.Bulk {
		o.Experimental.SpanPolicyFunc = splitByPrefix
	}
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		o.Levels[i].FilterType = pebble.TableFilter
	}
	return o
}

// splitByPrefix keeps chunk rows, residencies, seals and lists of missing blocks in separate tables.
// A bulk load advances through several of these key ranges at once. A table that mixed them would
// overlap all earlier tables, and Pebble would rewrite those again and again.
func splitByPrefix(first []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	_, afterChunks := meta.ChunkRange()
	for _, prefix := range []byte{afterChunks[0], residencyPrefix, sealPrefix, sealPrefix + 1} {
		if end = []byte{prefix}; bytes.Compare(first, end) < 0 {
			return pebble.SpanPolicy{}, end, nil
		}
	}
	return pebble.SpanPolicy{}, nil, nil
}

// salt returns the encryption salt that an incarnation's Owner record stored.
func (db *metaDB) salt(i record.Incarnation) ([]byte, error) {
	db.saltsMu.RLock()
	defer db.saltsMu.RUnlock()
	if db.saltsClosed {
		return nil, fmt.Errorf("cannot read encryption salt of incarnation %d: the store is closed", i)
	}
	b, ok, err := db.get(meta.SaltKey(uint32(i)))
	if err == nil && (!ok || len(b) != 8+seal.SaltSize) {
		err = fmt.Errorf("%w: encryption salt of incarnation %d is missing", ErrCorrupt, i)
	}
	if err != nil {
		return nil, err
	}
	return b[8:], nil
}

// epochOf returns the epoch of an incarnation. ok is false if the incarnation's Owner record has
// not been applied.
func (db *metaDB) epochOf(i record.Incarnation) (epoch record.Epoch, ok bool, err error) {
	if e, ok := db.epochs.Load(i); ok {
		return e.(record.Epoch), true, nil
	}
	b, ok, err := db.get(meta.SaltKey(uint32(i)))
	if err != nil || !ok {
		return 0, false, err
	}
	epoch, err = meta.SaltEpoch(b)
	if err == nil {
		db.epochs.Store(i, epoch)
	}
	return epoch, err == nil, err
}

// newer reports whether the block with seal sl was written by a record after the change last.
func (db *metaDB) newer(sl *record.Seal, last meta.Change) (bool, error) {
	epoch, known, err := db.epochOf(sl.Incarnation)
	return !known || !atOrBefore(meta.Change{Epoch: epoch, Seq: sl.Seq}, last), err
}

// row returns a chunk's row in the applied state. Blob is 0 if the chunk does not exist. Unless
// Store.applyMu is held, the row may be from any applied index.
func (db *metaDB) row(ino meta.Ino, chunk uint64) (Want, error) {
	key := meta.ChunkKey(ino, chunk)
	v, ok, err := db.get(key)
	if err != nil || !ok {
		return Want{Ino: ino, Chunk: chunk}, err
	}
	return decodeChunkRow(key, v)
}

// chunks calls visit for each chunk after the cursor, with a Want that covers all of the chunk's
// blocks.
func (db *metaDB) chunks(ctx context.Context, after Cursor, visit func(key []byte, w Want) error) error {
	lower, upper := meta.ChunkRange()
	if after != nil {
		lower = append(append([]byte(nil), after...), 0)
	}
	return db.scan(lower, upper, func(key, value []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		w, err := decodeChunkRow(key, value)
		if err != nil {
			return err
		}
		return visit(key, w)
	})
}

// pageOfChunks returns up to n chunks after the cursor, each restricted to the blocks that selected
// returns. It skips chunks with no selected blocks.
func (db *metaDB) pageOfChunks(ctx context.Context, after Cursor, n int,
	selected func(*Want) (meta.Bitmap, error),
) (wants []Want, next Cursor, err error) {
	err = db.chunks(ctx, after, func(key []byte, w Want) (err error) {
		if w.Blocks, err = selected(&w); err != nil || w.Blocks.IsZero() {
			return err
		}
		wants = append(wants, w)
		if len(wants) == n {
			next = append(Cursor(nil), key...)
			return errStopScan
		}
		return nil
	})
	if errors.Is(err, errStopScan) {
		err = nil
	}
	return wants, next, err
}

// lastBlob returns the highest ID of any blob that has a residency entry.
func (db *metaDB) lastBlob() (id record.BlobID, _ error) {
	it, err := db.pebble.NewIter(
		&pebble.IterOptions{LowerBound: []byte{residencyPrefix}, UpperBound: []byte{residencyPrefix + 1}})
	if err != nil {
		return 0, err
	}
	if it.Last() {
		id = keyBlob(it.Key())
	}
	return id, it.Close()
}

// beginClose unblocks writers that wait for free space, and ends the reads that other goroutines
// start. It must be called before close.
func (db *metaDB) beginClose() {
	db.saltsMu.Lock() // the keys outlive the store and may still request salts
	db.saltsClosed = true
	db.saltsMu.Unlock()
	db.disk.close()
	db.sampler.close()
}

// close closes Pebble and the seal file, and releases Pebble's block cache.
func (db *metaDB) close() error {
	defer db.memory.close()
	return errors.Join(db.pebble.Close(), db.seals.Close())
}
