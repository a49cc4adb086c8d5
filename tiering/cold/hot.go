package cold

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
)

// learnEvery is how often a replica without a local pod queries the owner for its hot chunks.
const learnEvery = time.Minute

// maxHot is the most chunks that a response to PeersHot can carry.
const maxHot = 32 << 10

// hotList caches the chunks that Hot has found, for the duration of scanPause.
type hotList struct {
	mu     sync.Mutex
	chunks []store.Want
	listed time.Time
}

// Hot lists the chunks on disk that local applications read repeatedly. If the volume has an age
// limit, the list starts with read reports (see FORMAT.md), which cover all recent reads. The caller
// must hold the store (see Replica.Hold).
func (t *Tier) Hot(ctx context.Context) ([]store.Want, error) {
	if !t.usage.anyReread() {
		return t.lastUse.reports(), nil
	}
	t.hot.mu.Lock()
	defer t.hot.mu.Unlock()
	if time.Since(t.hot.listed) >= t.scanPause() {
		var chunks []store.Want
		err := lister(t.cfg.Replica.Store().Evictor.Resident).each(ctx, func(w store.Want) error {
			if len(chunks) < maxHot && t.usage.reread(w.Blob) {
				chunks = append(chunks, w)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		t.hot.chunks, t.hot.listed = chunks, time.Now()
	}
	return append(t.lastUse.reports(), t.hot.chunks...), nil
}

// LearnHot keeps the owner's hot chunks on this disk, up to half the limit, and fetches those that
// were evicted. A pod that moves to this node then starts with a warm disk. LearnHot also records
// the owner's reads for the age limit.
func (t *Tier) LearnHot(ctx context.Context) error {
	st := t.Status()
	space := t.limit(st.Resident) / 2
	fitsOnDisk := st.Evicted == 0 && st.Resident < space
	if space == 0 || fitsOnDisk && t.after() == 0 {
		return nil
	}
	// Idle chunks are not fetched, because the next sweep would evict them again.
	hot := slices.DeleteFunc(t.lastUse.learn(t.cfg.PeersHot(ctx)), t.lastUse.isIdle)
	if fitsOnDisk {
		return nil
	}
	for i := range hot {
		if space -= hot[i].Bytes(); space < 0 {
			hot = hot[:i]
			break
		}
	}
	if len(hot) == 0 { // keep the previous list; the pod may be moving to this node
		return nil
	}
	t.usage.setOwnerHot(hot)
	return t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		return t.cfg.Observe(ctx, "warm", func(ctx context.Context) error {
			for _, w := range hot {
				if t.throttle(ctx); t.cfg.Replica.DiskRoom() < fillBytes {
					return nil
				}
				if err := t.download(ctx, s, chunkID{w.Ino, w.Chunk}, w.Blocks, false); err != nil {
					return err
				}
			}
			return nil
		})
	})
}
