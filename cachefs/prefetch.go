package cachefs

import (
	"context"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// Prefetcher is a Source that may hold evicted blocks in memory instead of storing them.
type Prefetcher interface {
	// ReadPrefetched copies the plaintext of consecutive blocks of a chunk to dst, if it has
	// verified blocks with exactly the seals of at. It must not wait for I/O, and is safe for
	// concurrent use.
	ReadPrefetched(ino meta.Ino, chunk uint64, at store.Extent, dst []byte) bool
}

// sealReader is a State that knows the seals of evicted blocks.
type sealReader interface {
	Seals(blob record.BlobID, first, count uint32) ([]record.Seal, error)
}

type acceptsPrefetchedKey struct{}

// AcceptsPrefetched reports whether the caller of Source.Fetch with this context will try
// ReadPrefetched, so that blocks in memory need not be stored.
func AcceptsPrefetched(ctx context.Context) bool { return ctx.Value(acceptsPrefetchedKey{}) != nil }

// locateEvicted returns the seals of blocks that the State has reported as absent. It returns false
// if a Prefetcher cannot have the blocks.
func (fs *FS) locateEvicted(blob record.BlobID, first, count uint32) (store.Extent, bool) {
	state, ok := fs.cfg.State.(sealReader)
	if _, prefetches := fs.cfg.Source.(Prefetcher); !ok || !prefetches {
		return store.Extent{}, false
	}
	seals, err := state.Seals(blob, first, count)
	return store.Extent{Blob: blob, First: first, Seals: seals}, err == nil
}
