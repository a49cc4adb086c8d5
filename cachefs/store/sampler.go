package store

import (
	"sync"
	"sync/atomic"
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

	// current is true if no table was added or removed since the last sample began.
	current atomic.Bool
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

// diskBytes returns the size of Pebble's files. A disk asks each of its stores whenever one of them
// needs space, so diskBytes takes a new sample only if the tables have changed.
func (db *metaDB) diskBytes() int64 {
	p := &db.sampler
	p.mu.Lock()
	size := p.last.DiskSpaceUsage()
	// Pebble subtracts deleted tables from its metrics only after it has reported their deletion.
	current := p.inFlight == nil && p.current.Load() && p.last.Table.Local.ObsoleteSize == 0
	p.mu.Unlock()
	if !current {
		m := db.metrics()
		size = m.DiskSpaceUsage()
	}
	return int64(size)
}

// watch makes Pebble report each change of its tables to the sampler.
func (p *sampler) watch(l *pebble.EventListener) {
	l.FlushEnd = func(pebble.FlushInfo) { p.current.Store(false) }
	l.CompactionEnd = func(pebble.CompactionInfo) { p.current.Store(false) }
	l.TableIngested = func(pebble.TableIngestInfo) { p.current.Store(false) }
	l.TableDeleted = func(pebble.TableDeleteInfo) { p.current.Store(false) }
}

func (p *sampler) start(db *pebble.DB) (sampled <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inFlight == nil && !p.closed {
		p.inFlight = make(chan struct{})
		p.current.Store(true)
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
	size := s.db.diskBytes()
	if s.HasSealFile() {
		size += max(s.blobs.blocks.sealed.Load(), 0) * sealfile.SlotBytes / record.ChunkBlocks
	}
	return size
}
