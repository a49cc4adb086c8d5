package cold

import (
	"context"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// runDropBehind evicts prefetched chunks as soon as a sequential reader has passed them. On a disk
// at its limit they would be evicted next anyway. Evicting them early means that they are never
// synced, and that a scan does not wait for eviction rounds.
func (t *Tier) runDropBehind(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-t.ahead.passed:
			_ = t.withStore(ctx, func(_ context.Context, s *store.Store) error { return t.dropBehind(s, c) })
		}
	}
}

// passedChunk is a prefetched chunk whose blocks have all been read.
type passedChunk struct {
	chunkID
	blob record.BlobID
}

func (t *Tier) dropBehind(s *store.Store, c passedChunk) error {
	resident := t.Status().Resident
	limit := t.limit(resident)
	if limit == 0 || resident <= limit/8*7 || t.usage.reread(c.blob) {
		return nil
	}
	if _, keep, err := s.Get(meta.XattrKey(c.ino, KeepAttribute)); keep || err != nil {
		return err
	}
	t.pinning.Lock()
	bytes, err := s.EvictAgain(c.blob)
	t.pinning.Unlock()
	t.usage.dropped(c.blob, bytes, limit)
	t.downloaded.Add(-bytes)
	return err
}
