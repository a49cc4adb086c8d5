package cold

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// runDropBehind evicts prefetched chunks as soon as a sequential reader has passed them. On a disk
// at its limit they would be evicted next anyway. Evicting them early means that they are never
// synced, and that a scan does not wait for eviction rounds.
func (t *Tier) runDropBehind(ctx context.Context) {
	var spill <-chan time.Time // nil while no chunk is streamed
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-t.ahead.passed:
			_ = t.withStore(ctx, func(ctx context.Context, s *store.Store) error { return t.dropBehind(ctx, s, c) })
		case <-t.ahead.streamed.added:
		case <-spill:
			spill = nil
			t.spillOlderThan(ctx, spillAfter)
		}
		if spill == nil && t.ahead.streamed.bytes() > 0 {
			spill = time.After(spillAfter / 2)
		}
	}
}

// spillOlderThan frees the memory of chunks whose reader is slow or has stopped. It ignores errors,
// because the chunks can be downloaded again.
func (t *Tier) spillOlderThan(ctx context.Context, age time.Duration) {
	for _, id := range t.ahead.streamed.olderThan(age) {
		_ = t.withStore(ctx, func(ctx context.Context, s *store.Store) error { return t.keepStreamed(ctx, s, id) })
	}
}

// keepStreamed moves a chunk to the store if it is streamed.
func (t *Tier) keepStreamed(ctx context.Context, s *store.Store, id chunkID) error {
	if !t.ahead.streamed.has(id) {
		return nil
	}
	return t.download(ctx, s, id, meta.Bitmap{}, false)
}

// passedChunk is a prefetched chunk whose blocks have all been read.
type passedChunk struct {
	chunkID
	blob record.BlobID
}

// limitReached returns the limit if the resident and streamed chunks, plus extra bytes, exceed the
// level at which eviction stops. Otherwise it returns 0.
func (t *Tier) limitReached(extra int64) int64 {
	resident := t.Status().Resident
	if limit := t.limit(resident); resident+t.ahead.streamed.bytes()+extra > limit/8*7 {
		return limit
	}
	return 0
}

func (t *Tier) dropBehind(ctx context.Context, s *store.Store, c passedChunk) error {
	limit := t.limitReached(0)
	if limit == 0 || t.usage.reread(c.blob) {
		return t.keepStreamed(ctx, s, c.chunkID)
	}
	if _, keep, err := s.Get(meta.XattrKey(c.ino, KeepAttribute)); keep || err != nil {
		return errors.Join(err, t.keepStreamed(ctx, s, c.chunkID))
	}
	if inMemory := t.ahead.streamed.take(c.chunkID); inMemory != nil {
		t.usage.dropped(c.blob, int64(len(inMemory.plain)), limit)
		t.ahead.streamed.free(inMemory)
		return nil
	}
	t.pinning.Lock()
	bytes, err := s.Evictor.EvictAgain(c.blob)
	t.pinning.Unlock()
	t.usage.dropped(c.blob, bytes, limit)
	t.downloaded.Add(-bytes)
	return err
}
