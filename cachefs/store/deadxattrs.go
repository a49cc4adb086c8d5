package store

import (
	"context"
	"fmt"
	"sync"

	"github.com/remora-storage/remora/cachefs/meta"
)

// maxDeadXattrs is how many bytes of deleted extended attributes may stay on the disk, besides a
// sixteenth of the live ones.
const maxDeadXattrs = 64 << 20

// deadXattrs returns the disk space of deleted extended attributes. Their values are large and their
// tombstones are small, so Pebble sees no reason to flush or compact them.
type deadXattrs struct {
	running sync.WaitGroup

	mu     sync.Mutex
	live   uint64             // the value of meta.XattrBytes
	stored uint64             // its maximum since the last compaction
	cancel context.CancelFunc // set while a compaction is running
	closed bool
}

var xattrBytesKey = meta.XattrKey(meta.Root, meta.XattrBytes)

// load estimates what an earlier process has left.
func (d *deadXattrs) load(db *metaDB) error {
	value, _, err := db.get(xattrBytesKey)
	if err != nil {
		return err
	}
	d.observe(value)
	if d.stored, err = db.pebble.EstimateDiskUsage(meta.AllXattrs()); err != nil {
		return fmt.Errorf("estimate the size of the extended attributes: %w", db.checkReadError(err))
	}
	return nil
}

// observe records a new value of meta.XattrBytes.
func (d *deadXattrs) observe(value []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.live, _ = meta.DecodeXattrBytes(value) // 0 if it is deleted; the owner reports a malformed one
	d.stored = max(d.stored, d.live)
}

func (d *deadXattrs) due() bool { return d.stored > d.live+d.live/16+maxDeadXattrs }

// HasDeadXattrs reports whether CompactXattrs would release disk space.
func (s *Store) HasDeadXattrs() bool {
	s.deadXattrs.mu.Lock()
	defer s.deadXattrs.mu.Unlock()
	return s.deadXattrs.due()
}

// CompactXattrs starts to release the disk space of deleted extended attributes, if there are many. It
// does nothing unless the disk's free bytes suffice for a copy of the live ones.
func (s *Store) CompactXattrs(free int64) {
	d := &s.deadXattrs
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.due() || d.cancel != nil || d.closed || s.cfg.Offline || free < int64(d.live) {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	d.stored, d.cancel = d.live, cancel
	d.running.Go(func() {
		defer cancel()
		if err := s.db.compactXattrs(ctx); err != nil && ctx.Err() == nil {
			_ = s.fail(fmt.Errorf("compact extended attributes: %w", err)) // the next write returns it
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.cancel = nil
	})
}

// compactXattrs compacts twice. Pebble stops at the lowest level that had tables when the call began, and
// thus misses the values that a running compaction moves below it. The second call is cheap otherwise.
func (db *metaDB) compactXattrs(ctx context.Context) error {
	lower, upper := meta.AllXattrs()
	if err := db.pebble.Compact(ctx, lower, upper, true); err != nil {
		return err
	}
	return db.pebble.Compact(ctx, lower, upper, true)
}

// close ends any compaction.
func (d *deadXattrs) close() {
	d.mu.Lock()
	if d.closed = true; d.cancel != nil {
		d.cancel()
	}
	d.mu.Unlock()
	d.running.Wait()
}
