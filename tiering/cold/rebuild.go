package cold

import (
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// rebuildTimeout is how long EvictAbsent waits for the bucket. It is independent of the timeout of
// readers, because the rebuild of hot data waits too.
const rebuildTimeout = 30 * time.Second

// EvictAbsent lets a replica that is being rebuilt skip blocks that a peer has evicted. It pins a
// snapshot, and then records as evicted those blocks that the snapshot lists with the peer's seals.
// The peer's own pin plays no part. All other blocks stay absent.
//
// It may modify lists, and logs the error that it returns. The caller must hold the store (see
// Replica.Hold).
func (t *Tier) EvictAbsent(ctx context.Context, lists []store.SealList) error {
	t.rounding.Lock() // keeps the pin in place until the blocks count as evicted
	defer t.rounding.Unlock()
	bounded, cancel := context.WithTimeout(ctx, rebuildTimeout)
	defer cancel()
	err := t.evictAbsent(bounded, t.cfg.Replica.Store(), lists)
	t.warn(ctx, "cannot skip cold data during the rebuild; other replicas download it from the bucket", err)
	return err
}

func (t *Tier) evictAbsent(ctx context.Context, s *store.Store, lists []store.SealList) error {
	t.pinning.Lock()
	err := t.repin(ctx, s, true)
	t.pinning.Unlock()
	if err != nil || t.pinned == nil {
		return err
	}
	checked := map[pack.ID]bool{}
	for i := range lists {
		var stored meta.Bitmap
		// A lost pack does not stop the others. After any other error, the lists that were already
		// checked are still recorded.
		if stored, err = storedBlocks(ctx, t.pinned, &lists[i], checked); err != nil && !isLost(err) {
			lists = lists[:i]
			break
		}
		lists[i].Keep(stored)
		err = nil
	}
	_, errStore := s.Evictor.EvictAbsent(lists)
	return errors.Join(err, errStore)
}

// storedBlocks returns the blocks of l that a snapshot has with the same seals, in packs that still
// exist. checked holds the packs that are known to exist.
func storedBlocks(ctx context.Context, from *restore.Snapshot, l *store.SealList, checked map[pack.ID]bool,
) (stored meta.Bitmap, _ error) {
	pieces, err := from.Locate(ctx, l.Want)
	if err != nil {
		return stored, err
	}
	h := &store.Holding{Want: l.Want}
	for _, seal := range l.Seals {
		h.Seals[seal.Block] = seal
	}
	for i := range pieces {
		p := &pieces[i]
		if !checked[p.Pack.ID] {
			if err := from.Check(ctx, p.Pack); err != nil {
				return stored, err
			}
			checked[p.Pack.ID] = true
		}
		stored = stored.Or(same(p, h, true))
	}
	return stored, nil
}
