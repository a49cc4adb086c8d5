package replication

import (
	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
)

// ReadPrefetched implements cachefs.Prefetcher with the attached tier.
func (g *Group) ReadPrefetched(ino meta.Ino, chunk uint64, at store.Extent, dst []byte) bool {
	t, ok := g.Tier().(cachefs.Prefetcher)
	return ok && t.ReadPrefetched(ino, chunk, at, dst)
}
