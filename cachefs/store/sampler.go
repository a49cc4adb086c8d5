package store

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// sampler reads Pebble's metrics in the background. Pebble cannot report metrics during a MANIFEST
// write, and on a full disk that write waits for free space, possibly the space that the caller is
// about to free.
type sampler struct {
	mu       sync.Mutex
	last     pebble.Metrics
	inFlight chan struct{} // closed when the current sample is ready; nil if none is in flight
	closed   bool
}

// metrics returns Pebble's current metrics, or the last sample while a write is waiting for free
// space.
func (db *metaDB) metrics() pebble.Metrics {
	for sampled := db.sampler.start(db.pebble); sampled != nil && !db.disk.stalled(); {
		select {
		case <-sampled:
			sampled = nil
		case <-time.After(retryInterval):
		}
	}
	db.sampler.mu.Lock()
	defer db.sampler.mu.Unlock()
	return db.sampler.last
}

func (p *sampler) start(db *pebble.DB) (sampled <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inFlight == nil && !p.closed {
		p.inFlight = make(chan struct{})
		go func() {
			m := db.Metrics()
			p.mu.Lock()
			defer p.mu.Unlock()
			close(p.inFlight)
			p.last, p.inFlight = *m, nil
		}()
	}
	return p.inFlight
}

// close prevents new samples and waits for the one in flight.
func (p *sampler) close() {
	p.mu.Lock()
	p.closed = true
	inFlight := p.inFlight
	p.mu.Unlock()
	if inFlight != nil {
		<-inFlight
	}
}

// MetadataBytes returns the size of the metadata on disk, with an estimate for the seal file. It does
// not block when the disk is full.
func (s *Store) MetadataBytes() int64 {
	m := s.db.metrics()
	if s.HasSealFile() {
		return int64(m.DiskSpaceUsage()) + max(s.blobs.blocks.sealed.Load(), 0)*sealfile.SlotBytes/record.ChunkBlocks
	}
	return int64(m.DiskSpaceUsage())
}
