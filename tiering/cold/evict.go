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

const (
	// KeepAttribute is the extended attribute of files that are not evicted.
	KeepAttribute = "user.remora.keep"
	// leastLimit bytes stay, however full the disk is.
	minLimit = 16 << 20
)

// Result of a round.
type Result struct {
	Evicted int64 // bytes
	Unsent  bool  // cold content stays until a snapshot has it
}

// limit is the configured one, or 85 % of what the disk has for this replica if that is less; 0: none.
func (t *Tier) limit(resident int64) int64 {
	limit := t.cfg.Limit()
	if limit == 0 {
		return 0
	}
	return min(limit, max(minLimit, (resident+t.cfg.Replica.DiskRoom())/100*85))
}

// excess is how many bytes are to leave now: above the limit, down to seven eighths of it.
func (t *Tier) excess() int64 {
	resident := t.Status().Resident
	if limit := t.limit(resident); limit > 0 && resident > limit {
		return resident - limit/8*7
	}
	return 0
}

// Round takes the steps that the package's comment lists, but the last.
func (t *Tier) Round(ctx context.Context) (res Result, err error) {
	t.rounding.Lock()
	defer t.rounding.Unlock()
	err = t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		t.updateTracking()
		t.downloaded.Store(0)
		evicting := t.excess() > 0
		t.pinning.Lock()
		err := t.repin(ctx, s, evicting)
		t.pinning.Unlock()
		if err != nil {
			return err
		}
		if o := t.origin.Load(); o != nil && !o.leaving {
			t.warn(ctx, "cannot check the pin on the restored snapshot, retrying", o.repin(ctx, t.cfg.Name))
		}
		r := &round{t: t, s: s, from: t.pinned, checked: map[pack.ID]bool{}}
		if evicting || t.usage.needsPruning() {
			err = r.evictColdest(ctx)
		}
		if res = r.Result; res.Evicted > 0 {
			err = errors.Join(err, t.cfg.Replica.Checkpoint(ctx))
		}
		err = errors.Join(err, s.PunchEvicted(ctx))
		t.pinning.Lock()
		defer t.pinning.Unlock()
		return errors.Join(err, t.leaveOrigin(ctx, s))
	})
	return res, err
}

// notice has reads noted while the volume has a limit. t.rounding is held.
func (t *Tier) updateTracking() {
	limited := t.cfg.Limit() > 0
	if t.usage.enable(limited); limited {
		t.watch(t.cfg.Replica.Store())
	}
}

type round struct {
	Result
	t       *Tier
	s       *store.Store
	from    *restore.Snapshot // pinned; nil: there is none
	checked map[pack.ID]bool
}

func (r *round) evictColdest(ctx context.Context) (err error) {
	t := r.t
	if o := t.origin.Load(); r.from == nil && o != nil { // a volume comes back that no disk holds
		if r.from, err = o.openPinned(ctx, r.s); err != nil {
			return err
		}
	}
	if !r.s.Complete() { // what was filled leaves only when its seals are durable
		if err := t.cfg.Replica.Checkpoint(ctx); err != nil {
			return err
		}
	}
	resident, err := r.resident(ctx)
	if err != nil {
		return err
	}
	excess, limit := t.excess(), t.limit(t.Status().Resident)
	t.usage.enable(true)
	// Warm content does not leave in the place of what waits for a snapshot, unless the disk is full.
	full := t.cfg.Replica.DiskRoom() < limit/16
	for _, c := range t.usage.order(resident, limit, time.Now()) {
		if excess <= 0 {
			break
		}
		evicted, err := r.evict(ctx, c.Want)
		if err != nil {
			return err
		}
		r.Evicted += evicted
		t.usage.evicted(c.Blob, evicted, limit)
		if !full {
			evicted = c.Bytes()
		}
		excess -= evicted
	}
	return nil
}

// resident lists the chunks on the disk whose files do not ask to stay.
func (r *round) resident(ctx context.Context) (all []store.Want, _ error) {
	ino, keep := meta.Ino(0), false
	err := lister(r.s.Resident).each(ctx, func(w store.Want) (err error) {
		if w.Ino != ino {
			ino = w.Ino
			_, keep, err = r.s.Get(meta.XattrKey(ino, KeepAttribute))
		}
		if !keep {
			all = append(all, w)
		}
		return err
	})
	return all, err
}

// evict lets go of the blocks of a chunk that the pinned snapshot has.
func (r *round) evict(ctx context.Context, w store.Want) (int64, error) {
	if r.from == nil {
		r.Unsent = true
		return 0, nil
	}
	pieces, err := r.from.Locate(ctx, w)
	if err != nil {
		return 0, err
	}
	h, err := r.s.Holding(w.Ino, w.Chunk)
	if err != nil || h.Blob != w.Blob {
		return 0, err
	}
	var stored meta.Bitmap
	for _, p := range pieces {
		if !r.checked[p.Pack.ID] {
			if err := r.from.Check(ctx, p.Pack); err != nil {
				return 0, err
			}
			r.checked[p.Pack.ID] = true
		}
		stored = stored.Or(same(&p, h, r.from == r.t.pinned))
	}
	r.Unsent = r.Unsent || w.Blocks.Without(stored).Count() > 0
	if r.t.usage.usedSinceOrder(w.Blob) {
		return 0, nil
	}
	return r.s.Evict(h, stored)
}
