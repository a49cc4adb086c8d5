package cold

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

const (
	// KeepAttribute is the extended attribute that exempts a file from eviction.
	KeepAttribute = "user.remora.keep"
	// minLimit is the lowest limit, in bytes, that a shortage of disk space imposes unless a write
	// is waiting for space.
	minLimit = 16 << 20
)

// Result is the outcome of an eviction round.
type Result struct {
	Evicted int64 // bytes evicted
	Unsent  bool  // some cold data could not be evicted because no snapshot has it yet
	Stuck   bool  // the replica exceeds its limit, but has nothing that may be evicted
}

// limit returns the limit on resident bytes: the size limit, if any, capped at 85% of the disk space
// available to this replica. It returns 0 if the volume does not evict.
func (t *Tier) limit(resident int64) int64 {
	if !t.evicts() {
		return 0
	}
	limit := cmp.Or(t.cfg.Limit(), math.MaxInt64)
	return min(limit, max(minLimit, (resident+t.cfg.Replica.DiskRoom())/100*85))
}

// excess returns the number of bytes to evict, and the limit that they exceed, which is lower while
// callers of MakeRoom lack space. Once the limit is exceeded, eviction continues down to 7/8 of it.
func (t *Tier) excess() (bytes, limit int64) {
	resident := t.Status().Resident
	limit = t.limit(resident)
	if wanted := t.wanted.Load(); wanted > 0 {
		limit = min(limit, max(resident+t.cfg.Replica.DiskRoom()-wanted, 1))
	}
	if limit > 0 && resident > limit {
		bytes = resident - limit/8*7
	}
	return bytes, limit
}

func (t *Tier) overLimit() bool {
	bytes, _ := t.excess()
	return bytes > 0
}

// Round runs one eviction round: steps 1 to 4 of the package comment.
func (t *Tier) Round(ctx context.Context) (res Result, err error) {
	t.rounding.Lock()
	defer t.rounding.Unlock()
	t.updateTracking(ctx)
	idle := t.findIdle(ctx)
	err = t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		if err := s.Surveyor.AwaitSurvey(ctx); err != nil {
			return err
		}
		t.downloaded.Store(0)
		evicting := t.overLimit()
		t.pinning.Lock()
		err := t.repin(ctx, s, evicting || idle || t.sweep.unsent)
		t.pinning.Unlock()
		if err != nil {
			return err
		}
		if o := t.origin.Load(); o != nil && !o.leaving.Load() {
			t.warn(ctx, "cannot check the pin on the restored snapshot, retrying", o.repin(ctx, t.cfg.Name))
		}
		t.warn(ctx, "cannot release the source snapshot of a removed replica, retrying", t.releaseAbandonedOrigin(ctx))
		r := &round{t: t, s: s, from: t.pinned, checked: map[pack.ID]bool{}}
		if idle {
			err = r.evictIdle(ctx)
		}
		if err == nil && (evicting || t.usage.needsPruning()) {
			err = r.evictColdest(ctx)
		}
		if res = r.Result; res.Evicted > 0 {
			err = errors.Join(err, t.cfg.Replica.Checkpoint(ctx))
		}
		err = errors.Join(err, s.Evictor.PunchEvicted(ctx))
		t.pinning.Lock()
		defer t.pinning.Unlock()
		return errors.Join(err, t.leaveOrigin(ctx, s))
	})
	if err != nil && idle {
		t.sweep.abort()
	}
	return res, err
}

// updateTracking enables read tracking while the volume has a limit. The caller must hold
// t.rounding.
func (t *Tier) updateTracking(ctx context.Context) {
	t.usage.enable(t.evicts())
	if t.cfg.Limit() == 0 && t.usage.needsPruning() && !t.overLimit() {
		t.usage.trim()
	}
	t.trackAge(ctx)
	if t.Tiered() {
		t.watch(t.cfg.Replica.Store())
		t.Hits() // takes a sample
	}
}

type round struct {
	Result
	t       *Tier
	s       *store.Store
	from    *restore.Snapshot // pinned snapshot to evict to, or nil
	checked map[pack.ID]bool
}

// prepare must precede the calls to evict.
func (r *round) prepare(ctx context.Context) (err error) {
	t := r.t
	// Without a snapshot of its own, a lazily restored volume evicts to its origin. This lets a
	// volume that is larger than the disk be restored.
	if o := t.origin.Load(); r.from == nil && o != nil {
		if r.from, err = o.openPinned(ctx, r.s); err != nil {
			return err
		}
	}
	if !r.s.Filler.Complete() { // downloaded blocks can be evicted only once their seals are durable
		return t.cfg.Replica.Checkpoint(ctx)
	}
	return nil
}

// evictColdest evicts chunks until the replica is below its limit.
func (r *round) evictColdest(ctx context.Context) error {
	t := r.t
	if err := r.prepare(ctx); err != nil {
		return err
	}
	resident, err := r.resident(ctx)
	if err != nil {
		return err
	}
	excess, limit := t.excess()
	t.usage.enable(true)
	// Do not evict warm data in place of cold data that is waiting for a snapshot, unless the disk
	// is full.
	full := t.cfg.Replica.DiskRoom() < max(limit/16, t.wanted.Load())
	for _, c := range t.usage.order(resident, limit, time.Now()) {
		if excess <= 0 {
			break
		}
		evicted, complete, err := r.evict(ctx, c.Want, func(w store.Want) bool { return t.usage.usedSinceOrder(w.Blob) })
		if err != nil {
			return err
		}
		r.Evicted, r.Unsent = r.Evicted+evicted, r.Unsent || !complete
		t.usage.evicted(c.Blob, evicted, limit)
		if !full {
			evicted = c.Bytes()
		}
		excess -= evicted
	}
	r.Stuck = excess > 0 && r.Evicted == 0 && !r.Unsent
	return nil
}

// resident lists the chunks on disk, except those of files with KeepAttribute.
func (r *round) resident(ctx context.Context) (all []store.Want, _ error) {
	kept := keepMarks{s: r.s}
	err := lister(r.s.Evictor.Resident).each(ctx, func(w store.Want) error {
		keep, err := kept.has(w.Ino)
		if !keep {
			all = append(all, w)
		}
		return err
	})
	return all, err
}

// keepMarks looks up KeepAttribute, once for consecutive chunks of a file.
type keepMarks struct {
	s    *store.Store
	ino  meta.Ino
	keep bool
}

func (k *keepMarks) has(ino meta.Ino) (_ bool, err error) {
	if ino != k.ino {
		k.ino = ino
		_, k.keep, err = k.s.Get(meta.XattrKey(ino, KeepAttribute))
	}
	return k.keep, err
}

// evict evicts the blocks of a chunk that the pinned snapshot contains, unless inUse returns true
// for the chunk's current state. It returns their size, and false if the snapshot lacks some blocks.
func (r *round) evict(ctx context.Context, w store.Want, inUse func(store.Want) bool,
) (evicted int64, complete bool, _ error) {
	if r.from == nil {
		return 0, false, nil
	}
	pieces, err := r.from.Locate(ctx, w)
	if err != nil {
		return 0, false, err
	}
	h, err := r.s.Evictor.Holding(w.Ino, w.Chunk)
	if err != nil || h.Blob != w.Blob {
		return 0, true, err
	}
	var stored meta.Bitmap
	for _, p := range pieces {
		if r.from == r.t.pinned && p.Pack.ID.In(r.t.lost) {
			continue
		}
		if !r.checked[p.Pack.ID] {
			if err := r.from.Check(ctx, p.Pack); err != nil {
				return 0, false, err
			}
			r.checked[p.Pack.ID] = true
		}
		stored = stored.Or(same(&p, h, r.from == r.t.pinned))
	}
	if !inUse(h.Want) {
		evicted, err = r.s.Evictor.Evict(h, stored)
	}
	return evicted, w.Blocks.Without(stored).Count() == 0, err
}
