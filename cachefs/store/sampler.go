package store

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// sampler asks Pebble for its metrics. Pebble answers only between two writes of its MANIFEST, and on a full disk such a write waits for
// space, which the one who asks may be about to make.
type sampler struct {
	mu     sync.Mutex
	last   pebble.Metrics
	asking chan struct{} // closed when the answer is there; nil: nobody asks
	closed bool
}

// metrics are Pebble's of now or, while something waits for space, the last that it gave.
func (db *metaDB) metrics() pebble.Metrics {
	for answered := db.sampler.ask(db.pebble); answered != nil && !db.disk.stalled(); {
		select {
		case <-answered:
			answered = nil
		case <-time.After(patience):
		}
	}
	db.sampler.mu.Lock()
	defer db.sampler.mu.Unlock()
	return db.sampler.last
}

func (p *sampler) ask(db *pebble.DB) (answered <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.asking == nil && !p.closed {
		p.asking = make(chan struct{})
		go func() {
			m := db.Metrics()
			p.mu.Lock()
			defer p.mu.Unlock()
			close(p.asking)
			p.last, p.asking = *m, nil
		}()
	}
	return p.asking
}

// close returns when nobody asks Pebble any more.
func (p *sampler) close() {
	p.mu.Lock()
	p.closed = true
	asking := p.asking
	p.mu.Unlock()
	if asking != nil {
		<-asking
	}
}

// MetadataBytes is the size of the metadata on the disk. It does not wait for space.
func (s *Store) MetadataBytes() int64 {
	m := s.db.metrics()
	return int64(m.DiskSpaceUsage())
}
