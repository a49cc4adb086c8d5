package store

import (
	"sync"
	"sync/atomic"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// blobCache keeps the residency and seals of recently used blobs in memory, together with the blob
// state that Pebble does not have yet.
type blobCache struct {
	db     *metaDB
	blocks blockCounts
	probes atomic.Int64 // entries examined for eviction from the cache

	// mu guards the following fields and the blobs that they point to. It is taken after
	// Store.applyMu. The only disk I/O while it is held is Pebble's reads in get.
	mu       sync.RWMutex
	entries  map[record.BlobID]*blob
	reserved map[record.BlobID]uint32      // slots of blobs that were placed but not yet applied
	filled   map[record.BlobID]*blob       // blobs that Fill has written to since the last checkpoint
	unsaved  int64                         // bytes that Fill has written since the last checkpoint
	bad      map[record.BlobID]meta.Bitmap // corrupt blocks that have not been repaired yet
	// residencies holds the residencies of blobs that have left entries. No blob is in both. In a
	// large volume, it saves one of the two lookups of a random request.
	residencies map[record.BlobID]residency
	capacity    int    // of entries: Config.BlobCache, or less if memory is short
	saves       uint64 // number of times that changed blobs were committed to Pebble
}

func newBlobCache(db *metaDB) blobCache {
	return blobCache{
		db:       db,
		capacity: db.cfg.BlobCache,
		entries:  map[record.BlobID]*blob{},
		reserved: map[record.BlobID]uint32{},
		filled:   map[record.BlobID]*blob{},
		bad:      map[record.BlobID]meta.Bitmap{},

		residencies: map[record.BlobID]residency{},
	}
}

// blockCounts counts the blocks of all blobs in a store, including blobs that are not cached.
type blockCounts struct {
	any     atomic.Bool  // whether any eviction mark has existed since Open
	sealed  atomic.Int64 // blocks whose seal is in this store
	evicted atomic.Int64 // blocks that have a seal but were evicted from the arena
	partial atomic.Bool  // the counts lack the blobs that existed at Open
}

// count adds a blob's blocks to the totals if sign is 1, or subtracts them if sign is -1.
func (c *blockCounts) count(b *blob, sign int) {
	c.sealed.Add(int64(sign * b.have().Count()))
	if !b.evicted.IsZero() {
		c.evicted.Add(int64(sign * b.evicted.Count()))
	}
}

// evictionProbes bounds the search for blobs to evict from the cache. During a restore or rebuild,
// nearly all cached blobs are pinned, and a full search for each new blob would be quadratic.
const evictionProbes = 8

// The memory of a cached blob with all its seals, and of a cached residency.
const (
	blobBytes      = 14 << 10
	residencyBytes = 160
)

// add inserts b into the cache. If the cache is full, it samples a few entries and evicts those
// that are not pinned. Pinned blobs have changes that are not in Pebble yet, so the cache may
// exceed its limit until the next checkpoint.
func (c *blobCache) add(id record.BlobID, b *blob) {
	const perEntry = blobBytes + residenciesPerBlob*residencyBytes
	used := int64(len(c.entries)*blobBytes + len(c.residencies)*residencyBytes)
	c.capacity = max(int(c.db.memory.blobs.Limit(used, int64(c.db.cfg.BlobCache)*perEntry)/perEntry), 1)
	probes := int64(0)
	for other, o := range c.entries {
		if len(c.entries) < c.capacity || probes == evictionProbes {
			break
		}
		if probes++; !o.pinned {
			delete(c.entries, other)
			c.keepResidency(other, o.residency)
		}
	}
	c.probes.Add(probes)
	delete(c.residencies, id)
	c.entries[id] = b
}

// residenciesPerBlob is the capacity of blobCache.residencies for each blob of Config.BlobCache. By
// default, it covers 64 GiB of data with about 10 MiB.
const residenciesPerBlob = 64

// keepResidency caches the residency, as Pebble has it, of a blob that is not in c.entries.
func (c *blobCache) keepResidency(id record.BlobID, r residency) {
	if r.present.Count() <= sealGroup { // small files are rarely read at random, and there may be millions
		return
	}
	for range 2 { // one more than is added, so that the cache can shrink
		if len(c.residencies) < residenciesPerBlob*c.capacity {
			break
		}
		for other := range c.residencies {
			delete(c.residencies, other)
			break
		}
	}
	c.residencies[id] = r
}

// pin loads a blob with all its seals and keeps it in the cache. It returns nil if this replica has
// no part of the blob.
func (c *blobCache) pin(id record.BlobID) (*blob, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, err := c.get(id, 0, record.ChunkBlocks)
	if b != nil {
		b.pinned = true
	}
	return b, err
}

func (c *blobCache) unpin(b *blob) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b != nil {
		b.pinned = b.unsaved()
	}
}

// overwritten marks the blocks that o writes or punches as no longer corrupt. c.mu must be held.
func (c *blobCache) overwritten(o *record.BlockOp) {
	if len(c.bad) == 0 {
		return
	}
	m, ok := c.bad[o.Blob]
	if !ok {
		return
	}
	for i := o.First; i < o.First+o.Count; i++ {
		m.Clear(i)
	}
	c.setBad(o.Blob, m)
}

// setBad replaces the set of a blob's corrupt blocks. c.mu must be held.
func (c *blobCache) setBad(id record.BlobID, m meta.Bitmap) {
	if m.IsZero() {
		delete(c.bad, id)
		return
	}
	c.bad[id] = m
}

// absent returns the blocks of w that this replica does not have.
func (c *blobCache) absent(w *Want) (meta.Bitmap, error) {
	c.mu.RLock()
	b, ok := c.entries[w.Blob]
	if ok {
		defer c.mu.RUnlock()
		return w.Blocks.Without(b.have()), nil
	}
	c.mu.RUnlock()
	// Bypass the cache, because a full scan would evict the blobs that are in use.
	v, ok, err := c.db.get(residencyKey(w.Blob))
	if err != nil || !ok {
		return w.Blocks, err
	}
	r, err := decodeResidency(v)
	return w.Blocks.Without(r.present), err
}

// evictedOf returns a blob's evicted blocks without adding the blob to the cache.
func (c *blobCache) evictedOf(w *Want) (meta.Bitmap, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if b, ok := c.entries[w.Blob]; ok {
		return b.evicted, nil
	}
	return c.loadEvicted(w.Blob)
}

func (c *blobCache) loadEvicted(id record.BlobID) (meta.Bitmap, error) {
	if !c.blocks.any.Load() {
		return meta.Bitmap{}, nil
	}
	key := evictedKey(id)
	value, ok, err := c.db.get(key)
	if err != nil || !ok {
		return meta.Bitmap{}, err
	}
	e, err := decodeEviction(key, value)
	return e.Blocks, err
}
