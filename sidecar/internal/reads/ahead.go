package reads

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/sharedbuf"
)

const (
	// maxAhead and maxAheadBlocks limit the extents that are being read ahead or wait for their reader.
	maxAhead       = 64
	maxAheadBlocks = 24 * record.ChunkBlocks
	// maxBackground limits the concurrent calls of Go.
	maxBackground = 16
	// aheadTime is how long an extent waits for its reader.
	aheadTime = time.Second
)

// aheadCache holds extents that were read ahead, in their stored form.
type aheadCache struct {
	mu      sync.Mutex
	entries []*aheadEntry
	blocks  uint32 // of all entries
}

type aheadEntry struct {
	blob         record.BlobID
	first, count uint32
	unread       int // bytes; guarded by aheadCache.mu

	done   chan struct{} // closed when the fields below are set
	seals  []record.Seal // nil if the extent was not read
	data   []byte
	buffer *sharedbuf.Buffer
}

// ReadAhead implements cachefs.Replicas.
func (r *Reader) ReadAhead(blob record.BlobID, first, count uint32) {
	e := r.ahead.add(blob, first, count)
	if e == nil {
		return
	}
	go func() {
		r.load(e)
		if close(e.done); e.seals == nil {
			r.ahead.remove(e)
		} else {
			time.AfterFunc(aheadTime, func() { r.ahead.remove(e) })
		}
	}()
}

// Go calls work in another goroutine, unless the group is closing or maxBackground calls are running.
func (r *Reader) Go(work func()) {
	r.background.TryGo(func() error {
		if _, release, err := r.cfg.Group.Hold(context.Background()); err == nil {
			defer release()
			work()
		}
		return nil
	})
}

func (r *Reader) load(e *aheadEntry) {
	ctx, release, err := r.cfg.Group.Hold(context.Background())
	if err != nil {
		return
	}
	defer release()
	at, err := r.cfg.Store.Locate(e.blob, e.first, e.count)
	if err != nil || r.cfg.Store.InPageCache(at) {
		return
	}
	e.data, e.buffer = sharedbuf.Get(int(e.count) * record.BlockSize)
	t := r.begin(at)
	if t.from.peer != 0 && r.readPeer(ctx, t, at, e.data) ||
		t.from.peer == 0 && r.readLocal(t, at, e.data, r.cfg.Store.ReadStored) == nil {
		e.seals = at.Seals
	}
}

// add returns a new entry, or nil if the cache is full or has the blocks.
func (c *aheadCache) add(blob record.BlobID, first, count uint32) *aheadEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.entries) >= maxAhead || c.blocks+count > maxAheadBlocks || c.find(blob, first, count) != nil {
		return nil
	}
	e := &aheadEntry{blob: blob, first: first, count: count, unread: int(count) * record.BlockSize, done: make(chan struct{})}
	c.entries, c.blocks = append(c.entries, e), c.blocks+count
	return e
}

func (c *aheadCache) find(blob record.BlobID, first, count uint32) *aheadEntry {
	for _, e := range c.entries {
		if e.blob == blob && e.first <= first && first+count <= e.first+e.count {
			return e
		}
	}
	return nil
}

// read copies blocks with exactly the seals of at to dst, and reports whether it had them. It waits for a
// read in progress.
func (c *aheadCache) read(at store.Extent, dst []byte) bool {
	c.mu.Lock()
	e := c.find(at.Blob, at.First, uint32(len(at.Seals)))
	c.mu.Unlock()
	if e == nil {
		return false
	}
	<-e.done
	c.mu.Lock()
	defer c.mu.Unlock()
	skip := int(at.First - e.first)
	if e.data == nil || e.seals == nil || !slices.Equal(e.seals[skip:skip+len(at.Seals)], at.Seals) {
		return false
	}
	if e.unread -= copy(dst, e.data[skip*record.BlockSize:]); e.unread <= 0 {
		c.removeLocked(e)
	}
	return true
}

// remove drops an entry that is done. It may be called repeatedly.
func (c *aheadCache) remove(e *aheadEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(e)
}

func (c *aheadCache) removeLocked(e *aheadEntry) {
	if i := slices.Index(c.entries, e); i >= 0 {
		c.entries, c.blocks = slices.Delete(c.entries, i, i+1), c.blocks-e.count
	}
	e.buffer.Release()
	e.data, e.buffer = nil, nil
}
