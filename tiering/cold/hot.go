package cold

import (
	"context"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
)

// learnEvery is how often a replica without a local pod queries the owner for its hot chunks.
const learnEvery = time.Minute

// Hot lists the chunks on disk that local applications read repeatedly. The caller must hold the
// store (see Replica.Hold).
func (t *Tier) Hot(ctx context.Context) (hot []store.Want, err error) {
	if !t.usage.anyReread() {
		return nil, nil
	}
	err = lister(t.cfg.Replica.Store().Resident).each(ctx, func(w store.Want) error {
		if t.usage.reread(w.Blob) {
			hot = append(hot, w)
		}
		return nil
	})
	return hot, err
}

// LearnHot keeps the owner's hot chunks on this disk, up to half the limit, and fetches those that
// were evicted. A pod that moves to this node then starts with a warm disk.
func (t *Tier) LearnHot(ctx context.Context) error {
	st := t.Status()
	space := t.limit(st.Resident) / 2
	if space == 0 || st.Evicted == 0 && st.Resident < space {
		return nil
	}
	hot := t.cfg.PeersHot(ctx)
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
