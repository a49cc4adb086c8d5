package cold

import (
	"context"
	"reflect"
	"time"
)

// SetTimeout sets how long readers wait for the bucket, and stops background downloads from
// yielding to readers.
func (t *Tier) SetTimeout(timeout time.Duration) { t.timeout, t.yield = timeout, 0 }

// SetDeniedTimeout sets Config.DeniedTimeout.
func (t *Tier) SetDeniedTimeout(timeout time.Duration) { t.cfg.DeniedTimeout = timeout }

// ReadAhead synchronously runs the queued prefetches and evicts the chunks that readers have
// passed.
func (t *Tier) ReadAhead(ctx context.Context) {
	for len(t.ahead.queue) > 0 {
		_ = t.prefetch(ctx, t.cfg.Replica.Store(), <-t.ahead.queue)
	}
	for len(t.ahead.passed) > 0 {
		_ = t.dropBehind(ctx, t.cfg.Replica.Store(), <-t.ahead.passed)
	}
}

// Streamed returns the number of chunks in memory.
func (t *Tier) Streamed() int { return len(t.ahead.streamed.slots) }

// SpillAll moves the chunks in memory to the store, as if their reader had stopped.
func (t *Tier) SpillAll(ctx context.Context) { t.spillOlderThan(ctx, 0) }

// CachedPacks returns the number of pack indexes and filters in memory.
func (t *Tier) CachedPacks() int {
	cache := reflect.ValueOf(t.reading.Load()).Elem().FieldByName("indexes").Elem()
	return cache.FieldByName("byPack").Len() + cache.FieldByName("filters").Len()
}
