package cachefs

import (
	"context"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// resizes holds the newest record that may have changed the size of each file. Files share entries, which
// only causes unnecessary waits.
type resizes [256]record.Seq

func (r *resizes) of(ino meta.Ino) *record.Seq { return &r[uint64(ino)%uint64(len(r))] }

// SyncRead is like Sync, but waits only for the records that a completed Read of n bytes at off could have
// observed.
func (fs *FS) SyncRead(ctx context.Context, c *Caller, ino meta.Ino, off uint64, n int) error {
	fs.mu.RLock()
	seq := max(*fs.resizes.of(ino), fs.view.over.changedAt(meta.InlineKey(ino)))
	for at := off; at < off+uint64(n); at += record.ChunkSize - at%record.ChunkSize {
		seq = max(seq, fs.view.over.changedAt(meta.ChunkKey(ino, at/record.ChunkSize)))
	}
	fs.mu.RUnlock()
	return fs.syncTo(ctx, c, seq)
}

// SyncAttr is like Sync, but waits only for the records that a completed call of Attr could have observed.
func (fs *FS) SyncAttr(ctx context.Context, c *Caller, ino meta.Ino) error {
	fs.mu.RLock()
	seq := fs.view.over.changedAt(meta.InodeKey(ino))
	fs.mu.RUnlock()
	return fs.syncTo(ctx, c, seq)
}

// changedAt returns the newest unapplied record that sets or deletes a key, or 0.
func (o *overlay) changedAt(key []byte) record.Seq {
	e, _ := o.keys.Get(overKey{key: key})
	return e.seq
}
