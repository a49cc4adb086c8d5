package observed

import "github.com/remora-storage/remora/tiering/bucket"

// Also wraps another endpoint, which shares the name, spans and metrics of e.
func (e *Endpoint) Also(next bucket.Endpoint) *Endpoint {
	return &Endpoint{next: next, name: e.name, spans: e.spans, duration: e.duration, bytes: e.bytes}
}
