package store

import (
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
	cache  *pebble.Cache
	pebble *pebble.DB

	replaceable    atomic.Bool   // set by Config.Replaceable or Store.MayBeReplaced
	uncheckedBytes atomic.Uint64 // bytes committed since the last check of Pebble's backlog
	sampler        sampler
	epochs         sync.Map // caches epochOf: record.Incarnation to record.Epoch

	saltsMu     sync.RWMutex
	saltsClosed bool // set on shutdown, after which salts cannot be read
}

// newMetaDB returns a metaDB whose Pebble database is not open yet.
func newMetaDB(cfg Config, on *retryFS, cache *pebble.Cache) *metaDB {
	stop := &stopState{logger: cfg.Logger, stopped: make(chan struct{})}
	return &metaDB{stopState: stop, cfg: cfg, disk: on, cache: cache}
}

// get implements Store.Get.
func (db *metaDB) get(key []byte) ([]byte, bool, error) {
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
	it, err := db.pebble.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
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

// openMeta opens the metadata alone.
func openMeta(cfg Config) (*metaDB, error) {
	if cfg.CacheBytes == 0 {
		cfg.CacheBytes = 20 << 20
	}
	if cfg.MemTableBytes == 0 {
		cfg.MemTableBytes = 4 << 20
	}
	if cfg.BlobCache == 0 {
		cfg.BlobCache = 1024
	}
	on := &retryFS{FS: cfg.FS, logger: cfg.Logger, onFull: cfg.OnFull}
	db := newMetaDB(cfg, on, pebble.NewCache(cfg.CacheBytes))
	db.replaceable.Store(cfg.Replaceable)
	dir, options := filepath.Join(cfg.Dir, "meta"), db.pebbleOptions()
	var err error
	if db.pebble, err = pebble.Open(dir, options); err != nil {
		db.cache.Unref()
		return nil, fmt.Errorf("open metadata of %s: %w", cfg.Dir, openError(options, dir, err))
	}
	db.last.open()
	cfg.Keys.SaltsFrom(db.salt) // not before: messages of peers are opened with these keys at any time
	return db, nil
}

// found says what an error of a read means, and stops the store if that is damage and there is a remedy for it.
func (db *metaDB) checkReadError(err error) error {
	if err = markCorruption(err); db.replaceable.Load() && errors.Is(err, ErrCorrupt) {
		_ = db.fail(fmt.Errorf("metadata: %w", err)) // the reader gets its own
	}
	return err
}

// flush makes durable what Pebble has.
func (db *metaDB) flush() error {
	if err := db.waitForBacklog(); err != nil { // a flush adds to level 0, however small it is
		return err
	}
	flushed, err := db.pebble.AsyncFlush()
	if err != nil {
		return db.fail(fmt.Errorf("checkpoint: %w", err))
	}
	select {
	case <-flushed:
	case <-db.stopped: // a flush that failed is tried again, for ever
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
		Cache:                       db.cache,
		DisableWAL:                  true,
		FormatMajorVersion:          FormatVersion,
		MemTableSize:                db.cfg.MemTableBytes,
		MemTableStopWritesThreshold: neverStall,
		L0CompactionThreshold:       4,
		L0StopWritesThreshold:       neverStall,
		MaxOpenFiles:                256,
		ErrorIfNotExists:            db.cfg.Checkpoint.Index > 0, // else Pebble starts anew, and deletes what it does not know
		Logger:                      pebbleLogger{db.cfg.Logger, last},
		EventListener: &pebble.EventListener{
			// Pebble would try again; after a failed fsync a second one may succeed without having written anything.
			BackgroundError: func(err error) { db.fail(fmt.Errorf("metadata: %w", err)) },
			// Without this one Pebble ends the process.
			DataCorruption: func(i pebble.DataCorruptionInfo) {
				db.fail(fmt.Errorf("%w: metadata: %s: %w", ErrCorrupt, i.Path, i.Details))
			},
		},
	}
	// The usual scheduler wakes ten times a second, which is most of what an idle replica costs, to see whether
	// more compactions may run at once. Here that is always one, and its end starts the next.
	o.CompactionConcurrencyRange = func() (lower, upper int) { return 1, 1 }
	o.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	o.DisableAutomaticCompactions = db.cfg.Offline
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		o.Levels[i].FilterType = pebble.TableFilter
	}
	return o
}

// salt is what an incarnation's Owner record left.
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

// epochOf is the epoch of an incarnation; ok is false where its Owner record is not applied here.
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

// newer tells whether a block was written by a record that is later than the blob's last change here.
func (db *metaDB) newer(sl *record.Seal, last meta.Change) (bool, error) {
	epoch, known, err := db.epochOf(sl.Incarnation)
	return !known || !atOrBefore(meta.Change{Epoch: epoch, Seq: sl.Seq}, last), err
}

// row is a chunk in the applied state; Blob is 0 if there is none. applyMu must be held, or the row may be of any applied index.
func (db *metaDB) row(ino meta.Ino, chunk uint64) (Want, error) {
	key := meta.ChunkKey(ino, chunk)
	v, ok, err := db.get(key)
	if err != nil || !ok {
		return Want{Ino: ino, Chunk: chunk}, err
	}
	return decodeChunkRow(key, v)
}

// chunks visits all chunks behind a cursor, with all their blocks in Want.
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

// pageOfChunks is Missing for the blocks that a function selects of each chunk.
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

// lastBlob is the highest of which something is here.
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
	db.saltsMu.Lock() // the keys outlive the store, and may ask it
	db.saltsClosed = true
	db.saltsMu.Unlock()
	db.disk.close()
	db.sampler.close()
}

// close closes Pebble and releases its block cache.
func (db *metaDB) close() error {
	defer db.cache.Unref()
	return db.pebble.Close()
}
