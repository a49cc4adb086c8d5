package cold

import (
	"context"
	"sync"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// manifestReads lets concurrent readers of one volume share the download of a manifest. That of a large
// snapshot takes a thousand requests and over 100 MiB, and all cold reads after a start need it at once.
type manifestReads struct {
	mu      sync.Mutex
	running map[pack.Number]*manifestRead
}

type manifestRead struct {
	done chan struct{} // closed once the other fields are set

	manifest *pack.Manifest
	err      error
	usable   bool // false if the read ended with its caller's context
}

// read is like from.Manifest. The caller must not change the result.
func (m *manifestReads) read(ctx context.Context, from *catalogue.Client, n pack.Number) (*pack.Manifest, error) {
	for {
		r, first := m.join(n)
		if first {
			defer m.finish(n, r)
			r.manifest, r.err = from.Manifest(ctx, n)
			r.usable = ctx.Err() == nil
			return r.manifest, r.err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-r.done:
		}
		if r.usable {
			return r.manifest, r.err
		}
	}
}

func (m *manifestReads) join(n pack.Number) (r *manifestRead, first bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r = m.running[n]; r != nil {
		return r, false
	}
	if m.running == nil {
		m.running = map[pack.Number]*manifestRead{}
	}
	m.running[n] = &manifestRead{done: make(chan struct{})}
	return m.running[n], true
}

func (m *manifestReads) finish(n pack.Number, r *manifestRead) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.running, n)
	close(r.done)
}
