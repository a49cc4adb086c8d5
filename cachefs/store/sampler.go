package store

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// sampler asks Pebble for its metrics. Pebble answers only between two writes of its MANIFEST, and on a full disk such a write waits for
// space, which the one who asks may be about to make.
type sampler struct {
	mu       sync.Mutex
	last     pebble.Metrics
	inFlight chan struct{} // closed when the answer is there; nil: nobody asks
	closed   bool
}

// metrics are Pebble's of now or, while something waits for space, the last that it gave.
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

// close returns when nobody asks Pebble any more.
func (p *sampler) close() {
	p.mu.Lock()
	p.closed = true
	inFlight := p.inFlight
	p.mu.Unlock()
	if inFlight != nil {
		<-inFlight
	}
}

// MetadataBytes is the size of the metadata on the disk. It does not wait for space.
func (s *Store) MetadataBytes() int64 {
	m := s.db.metrics()
	return int64(m.DiskSpaceUsage())
}
