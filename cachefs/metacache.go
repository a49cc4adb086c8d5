package cachefs

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/membudget"
)

// A metaCache holds at most maxCached inodes and names each, and the chunks of 64 GiB of data. It
// holds proportionally fewer if memory is short.
const (
	maxCached       = 16384
	maxCachedChunks = 65536
	// cachedBytes is about the memory of one entry.
	cachedBytes    = 160
	fullCacheBytes = (2*maxCached + maxCachedChunks) * cachedBytes
)

// metaCache caches decoded inodes, chunks and directory entries. Entries are inserted while FS.mu or
// FS.changeMu is held, and always reflect the newest state. Any entry may be evicted at any time.
type metaCache struct {
	mu     sync.Mutex         // last in the lock order
	memory *membudget.Account // may be nil
	inodes map[meta.Ino]meta.Inode
	chunks map[chunkID]meta.Chunk
	names  map[nameID]meta.Dirent // an entry with inode 0 records that the name does not exist
}

func newMetaCache() metaCache {
	return metaCache{
		inodes: map[meta.Ino]meta.Inode{},
		chunks: map[chunkID]meta.Chunk{},
		names:  map[nameID]meta.Dirent{},
	}
}

func (c *metaCache) inode(ino meta.Ino) (meta.Inode, bool) {
	c.mu.Lock()
	in, ok := c.inodes[ino]
	c.mu.Unlock()
	return in, ok
}

func (c *metaCache) chunk(id chunkID) (meta.Chunk, bool) {
	c.mu.Lock()
	ch, ok := c.chunks[id]
	c.mu.Unlock()
	return ch, ok
}

func (c *metaCache) dirent(id nameID) (meta.Dirent, bool) {
	c.mu.Lock()
	d, ok := c.names[id]
	c.mu.Unlock()
	return d, ok
}

// join limits the cache to its share of a budget, which may be nil, until leave is called.
func (c *metaCache) join(budget *membudget.Budget) (leave func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memory = budget.Open(membudget.Caches)
	return c.memory.Close
}

func (c *metaCache) putInode(ino meta.Ino, in meta.Inode) {
	cachePut(c, c.inodes, maxCached, ino, in)
}
func (c *metaCache) putChunk(id chunkID, ch meta.Chunk) {
	cachePut(c, c.chunks, maxCachedChunks, id, ch)
}
func (c *metaCache) putDirent(id nameID, d meta.Dirent) { cachePut(c, c.names, maxCached, id, d) }
func (c *metaCache) deleteInode(ino meta.Ino)           { cacheDelete(&c.mu, c.inodes, ino) }
func (c *metaCache) deleteChunk(id chunkID)             { cacheDelete(&c.mu, c.chunks, id) }

// cachePut inserts an entry into m, which is one of the maps of c. If m is full, it first evicts arbitrary
// entries: one more than it inserts, if m has to shrink.
func cachePut[K comparable, V any](c *metaCache, m map[K]V, most int, k K, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := m[k]; !ok {
		used := int64(len(c.inodes)+len(c.chunks)+len(c.names)) * cachedBytes
		most = int(int64(most) * c.memory.Limit(used, fullCacheBytes) / fullCacheBytes)
		evictIfFull(m, most)
		evictIfFull(m, most)
	}
	m[k] = v
}

func cacheDelete[K comparable, V any](mu *sync.Mutex, m map[K]V, k K) {
	mu.Lock()
	defer mu.Unlock()
	delete(m, k)
}
