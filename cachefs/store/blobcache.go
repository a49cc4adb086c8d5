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
	// Store.applyMu. The only disk I/O while it is held is Pebble's reads.
	mu       sync.RWMutex
	entries  map[record.BlobID]*blob
	reserved map[record.BlobID]uint32      // slots of blobs that were placed but not yet applied
	filled   map[record.BlobID]*blob       // blobs that Fill has written to since the last checkpoint
	unsaved  int64                         // bytes that Fill has written since the last checkpoint
	bad      map[record.BlobID]meta.Bitmap // corrupt blocks that have not been repaired yet
}

func newBlobCache(db *metaDB) blobCache {
	return blobCache{
		db:       db,
		entries:  map[record.BlobID]*blob{},
		reserved: map[record.BlobID]uint32{},
		filled:   map[record.BlobID]*blob{},
		bad:      map[record.BlobID]meta.Bitmap{},
	}
}

// blockCounts counts the blocks of all blobs in a store, including blobs that are not cached.
type blockCounts struct {
	any     atomic.Bool  // whether any eviction mark has existed since Open
	sealed  atomic.Int64 // blocks whose seal is in this store
	evicted atomic.Int64 // blocks that have a seal but were evicted from the arena
}

// count adds a blob's blocks to the totals if sign is 1, or subtracts them if sign is -1.
func (c *blockCounts) count(b *blob, sign int) {
	c.sealed.Add(int64(sign * b.have().Count()))
	if !b.evicted.IsZero() {
		c.evicted.Add(int64(sign * b.evicted.Count()))
	}
}

// get returns a blob with the seals of blocks [first, first+count) loaded, or nil if this replica
// has no part of the blob. c.mu must be held for writing.
func (c *blobCache) get(id record.BlobID, first, count uint32) (*blob, error) {
	b, ok := c.entries[id]
	if !ok {
		v, found, err := c.db.get(residencyKey(id))
		if err != nil || !found {
			return nil, err
		}
		r, err := decodeResidency(v)
		if err != nil {
			return nil, err
		}
		evicted, err := c.loadEvicted(id)
		if err != nil {
			return nil, err
		}
		b = &blob{residency: r, evicted: evicted, marked: !evicted.IsZero()}
		c.add(id, b)
	}
	if count == 0 {
		return b, nil
	}
	if count == record.ChunkBlocks && b.loaded == 0 {
		if err := c.loadAllSeals(id, b); err != nil {
			return nil, err
		}
	}
	for i := first / sealGroup; i <= (first+count-1)/sealGroup; i++ {
		if b.loaded&(1<<i) != 0 {
			continue
		}
		if err := c.loadSeals(id, b, int(i)); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// getForRead is like get, but releases c.mu while it reads the seals of a small range from Pebble.
// In a large volume that read usually waits for the disk, and must not block other reads or Apply.
func (c *blobCache) getForRead(id record.BlobID, first, count uint32) (*blob, error) {
	b, err := c.get(id, 0, 0)
	if err != nil || b == nil {
		return nil, err
	}
	if group := int(first / sealGroup); first%sealGroup+count <= sealGroup && !b.has(first, count) {
		c.mu.Unlock()
		v, found, err := c.db.get(sealKey(id, group))
		c.mu.Lock()
		if err != nil {
			return nil, err
		}
		// Every change first loads the group into the cached blob. If b is still that blob and lacks
		// the group, v is therefore current.
		if found && c.entries[id] == b && !b.has(first, count) {
			if err := b.decodeSeals(id, group, v); err != nil {
				return nil, err
			}
			b.loaded |= 1 << group
		}
	}
	return c.get(id, first, count)
}

func (c *blobCache) loadSeals(id record.BlobID, b *blob, group int) error {
	v, found, err := c.db.get(sealKey(id, group))
	if found && err == nil {
		err = b.decodeSeals(id, group, v)
	}
	if err == nil {
		b.loaded |= 1 << group
	}
	return err
}

// loadAllSeals loads all seal groups of a blob with one Pebble scan instead of one lookup per
// group.
func (c *blobCache) loadAllSeals(id record.BlobID, b *blob) error {
	err := c.db.scanFew(sealKey(id, 0), sealKey(id, sealGroups), func(key, value []byte) error {
		return b.decodeSeals(id, int(key[9]), value)
	})
	if err == nil {
		b.loaded = ^uint32(0)
	}
	return err
}

// evictionProbes bounds the search for blobs to evict from the cache. During a restore or rebuild,
// nearly all cached blobs are pinned, and a full search for each new blob would be quadratic.
const evictionProbes = 8

// add inserts b into the cache. If the cache is full, it samples a few entries and evicts those
// that are not pinned. Pinned blobs have changes that are not in Pebble yet, so the cache may
// exceed its limit until the next checkpoint.
func (c *blobCache) add(id record.BlobID, b *blob) {
	probes := int64(0)
	for other, o := range c.entries {
		if len(c.entries) < c.db.cfg.BlobCache || probes == evictionProbes {
			break
		}
		if probes++; !o.pinned {
			delete(c.entries, other)
		}
	}
	c.probes.Add(probes)
	c.entries[id] = b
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
