package restore

import (
	"context"
	"slices"
	"sync"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	// indexMemory is the memory limit of the index cache, which is enough for 3 GiB of large files.
	indexMemory = 16 << 20
	// maxFiltered is the maximum total number of entries in all filters, at 4 bytes each.
	maxFiltered = 4 << 20
	// indexRequests is the number of concurrent index downloads.
	indexRequests = 8
)

// indexes is an LRU cache of pack indexes.
type indexes struct {
	mu     sync.Mutex
	byPack map[pack.ID]*cachedIndex
	bytes  int
	clock  int
	// filters holds the sorted low bits of each pack's blob IDs, and outlives the pack's index. The
	// packs of incremental snapshots overlap; without filters, each read of a small file would
	// download all of their indexes again once they no longer fit in indexMemory.
	filters  map[pack.ID][]uint32
	filtered int
}

// mayHave returns false if a pack is known to have no part of a blob.
func (x *indexes) mayHave(id pack.ID, blob record.BlobID) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	filter, known := x.filters[id]
	_, found := slices.BinarySearch(filter, uint32(blob))
	return found || !known
}

type cachedIndex struct {
	loading chan struct{} // semaphore held while the index is being downloaded

	// The remaining fields are written with indexes.mu held.
	*pack.Index
	parts       map[record.BlobID]*pack.Part
	bytes, used int
}

// entry returns the cache entry of a pack, creating it if needed, and whether the index is loaded.
func (x *indexes) entry(id pack.ID) (*cachedIndex, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	e := x.byPack[id]
	if e == nil {
		e = &cachedIndex{loading: make(chan struct{}, 1)}
		x.byPack[id] = e
	}
	x.clock++
	e.used = x.clock
	return e, e.Index != nil
}

func (x *indexes) keep(id pack.ID, e *cachedIndex, index *pack.Index) {
	parts := make(map[record.BlobID]*pack.Part, len(index.Parts))
	filter := make([]uint32, len(index.Parts))
	for i := range index.Parts {
		parts[index.Parts[i].Blob], filter[i] = &index.Parts[i], uint32(index.Parts[i].Blob)
	}
	slices.Sort(filter)
	x.mu.Lock()
	defer x.mu.Unlock()
	e.Index, e.parts, e.bytes = index, parts, 512+18*index.Blocks+300*len(parts)
	if x.byPack[id] != e { // dropped during the download
		return
	}
	if x.filters == nil || x.filtered > maxFiltered {
		x.filters, x.filtered = map[pack.ID][]uint32{}, 0
	}
	x.filtered += len(filter) - len(x.filters[id])
	x.filters[id] = filter
	for x.bytes += e.bytes; x.bytes > indexMemory; {
		oldest, used := pack.ID{}, x.clock+1
		for id, other := range x.byPack {
			if other.Index != nil && other.used < used {
				oldest, used = id, other.used
			}
		}
		x.bytes -= x.byPack[oldest].bytes
		delete(x.byPack, oldest)
	}
}

// DropOtherIndexes frees what the cache, which siblings share, holds for packs that this snapshot does
// not have. A reader that follows a volume's snapshots would otherwise fill it with deleted packs.
func (s *Snapshot) DropOtherIndexes() {
	own := make(map[pack.ID]bool, len(s.Packs))
	for i := range s.Packs {
		own[s.Packs[i].ID] = true
	}
	x := s.indexes
	x.mu.Lock()
	defer x.mu.Unlock()
	for id, e := range x.byPack {
		if !own[id] {
			x.bytes -= e.bytes
			delete(x.byPack, id)
		}
	}
	for id, filter := range x.filters {
		if !own[id] {
			x.filtered -= len(filter)
			delete(x.filters, id)
		}
	}
}

// index returns the index of a pack. Concurrent callers share one download.
func (s *Snapshot) index(ctx context.Context, info *pack.Info) (*cachedIndex, error) {
	e, loaded := s.indexes.entry(info.ID)
	if loaded {
		return e, nil
	}
	select {
	case e.loading <- struct{}{}:
		defer func() { <-e.loading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if e.Index != nil {
		return e, nil
	}
	index, err := s.source.Index(ctx, *info)
	if err == nil {
		s.indexes.keep(info.ID, e, index)
	}
	return e, err
}

// preload downloads indexes concurrently. It ignores errors, because a caller that needs a failed
// index retries the download.
func (s *Snapshot) preload(ctx context.Context, packs []*pack.Info) {
	var requests panics.Group
	requests.SetLimit(indexRequests)
	for _, info := range packs {
		if _, loaded := s.indexes.entry(info.ID); !loaded {
			requests.Go(func() error { _, err := s.index(ctx, info); return err })
		}
	}
	_ = requests.Wait()
}

// Warm loads the indexes of the newest packs, as many as fit in the cache. A read from those packs
// then takes a single request.
func (s *Snapshot) Warm(ctx context.Context) {
	var packs []*pack.Info
	for i, bytes := len(s.Packs)-1, 0; i >= 0; i-- {
		if bytes += 512 + 20*s.Packs[i].Blocks; bytes < indexMemory && s.Packs[i].Blocks > 0 {
			packs = append(packs, &s.Packs[i])
		}
	}
	s.preload(ctx, packs)
}
