package cachefs

import (
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

// A metaCache holds at most maxCached inodes and names each, and the chunks of 64 GiB of data.
const (
	maxCached       = 16384
	maxCachedChunks = 65536
)

// metaCache caches decoded inodes, chunks and directory entries. Entries are inserted while FS.mu or
// FS.changeMu is held, and always reflect the newest state. Any entry may be evicted at any time.
type metaCache struct {
	mu     sync.Mutex // last in the lock order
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

func (c *metaCache) putInode(ino meta.Ino, in meta.Inode) {
	cachePut(&c.mu, c.inodes, maxCached, ino, in)
}
func (c *metaCache) putChunk(id chunkID, ch meta.Chunk) {
	cachePut(&c.mu, c.chunks, maxCachedChunks, id, ch)
}
func (c *metaCache) putDirent(id nameID, d meta.Dirent) { cachePut(&c.mu, c.names, maxCached, id, d) }
func (c *metaCache) deleteInode(ino meta.Ino)           { cacheDelete(&c.mu, c.inodes, ino) }
func (c *metaCache) deleteChunk(id chunkID)             { cacheDelete(&c.mu, c.chunks, id) }

// cachePut inserts an entry into m. If m is full, it first evicts an arbitrary entry.
func cachePut[K comparable, V any](mu *sync.Mutex, m map[K]V, most int, k K, v V) {
	mu.Lock()
	defer mu.Unlock()
	if _, ok := m[k]; !ok {
		evictIfFull(m, most)
	}
	m[k] = v
}

func cacheDelete[K comparable, V any](mu *sync.Mutex, m map[K]V, k K) {
	mu.Lock()
	defer mu.Unlock()
	delete(m, k)
}
