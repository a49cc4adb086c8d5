package cold

import (
	"cmp"
	"context"
	"errors"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// Evicts reports whether eviction is enabled for the volume.
func (t *Tier) Evicts() bool { return t.evicts() }

// InOrigin returns the subset of the absent blocks that the origin snapshot contains. It makes no
// request: the origin of an older release is assumed to contain all of them until it has been opened.
// The caller must hold the store (see Replica.Hold).
func (t *Tier) InOrigin(absent store.Want) (meta.Bitmap, error) {
	o := t.origin.Load()
	if o == nil || absent.IsZero() {
		return meta.Bitmap{}, nil
	}
	at, known := o.position()
	if !known {
		return absent.Blocks, nil
	}
	return t.cfg.Replica.Store().Filler.Unchanged(absent.Blob, absent.Blocks, at)
}

// OriginSeals returns the seals of a frozen state's absent blocks, if the origin is one of the volume's own
// snapshots, as after the promotion of a standby. The caller must hold the store (see Replica.Hold).
func (t *Tier) OriginSeals(ctx context.Context, st *store.FrozenState, absent store.Want) ([]record.Seal, error) {
	o := t.origin.Load()
	if o == nil || o.Volume != t.cfg.Catalogue.Volume {
		return nil, nil
	}
	from, err := o.open(ctx, t.cfg.Replica.Store())
	if err != nil {
		return nil, err
	}
	if absent.Blocks, err = st.Unchanged(absent.Blob, absent.Blocks, changeOf(from)); err != nil {
		return nil, err
	}
	return from.Seals(ctx, absent)
}

func changeOf(s *restore.Snapshot) meta.Change {
	return meta.Change{Epoch: s.Position.Epoch, Seq: s.Position.Seq}
}

// ReadFrozen returns the wanted blocks of a frozen state that the bucket has, without storing them.
// The origin and the pin are kept while frozen states exist, so a block that was cold stays
// available even after it is overwritten. The caller must hold the store (see Replica.Hold).
func (t *Tier) ReadFrozen(ctx context.Context, st *store.FrozenState, w store.Want) (store.Content, error) {
	h, err := st.Holding(w.Ino, w.Chunk)
	if err != nil {
		return store.Content{}, err
	}
	t.fetches.Add(1)
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	r := &frozenRead{t: t, st: st, h: h, left: w}
	for range attempts {
		if err = cmp.Or(r.fromOrigin(ctx), r.fromOwn(ctx)); r.left.IsZero() {
			return r.got, nil
		}
		if err != nil && !restore.IsDamage(err) {
			break
		}
	}
	t.failures.Add(1)
	return r.got, err
}

type frozenRead struct {
	t    *Tier
	st   *store.FrozenState
	h    *store.Holding
	left store.Want
	got  store.Content
}

func (r *frozenRead) fromOrigin(ctx context.Context) error {
	o := r.t.origin.Load()
	if o == nil {
		return nil
	}
	from, err := o.open(ctx, r.t.cfg.Replica.Store())
	if err != nil {
		return err
	}
	unchanged, err := r.st.Unchanged(r.h.Blob, r.h.Absent, changeOf(from))
	if err != nil {
		return err
	}
	return r.from(ctx, from, unchanged)
}

// fromOwn tries the most recently used snapshot, then the pinned snapshot, and then the newest.
func (r *frozenRead) fromOwn(ctx context.Context) error {
	if r.left.Blocks.Without(r.h.Absent).Count() == 0 {
		return nil
	}
	if last := r.t.reading.Load(); last != nil {
		_ = r.from(ctx, last, meta.Bitmap{}) // that snapshot may have been deleted
	}
	if r.left.IsZero() {
		return nil
	}
	c, err := r.t.cfg.Catalogue.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	} else if err != nil || c.Newest() == nil {
		return err
	}
	for _, n := range []pack.Number{c.PinnedBy(r.t.cfg.ID), c.Newest().Number} {
		if n == 0 || r.left.IsZero() {
			continue
		}
		from, errThis := r.t.snapshot(ctx, n)
		if errThis == nil {
			r.t.reading.Store(from)
			errThis = r.from(ctx, from, meta.Bitmap{})
		}
		err = cmp.Or(err, errThis)
	}
	return err
}

func (r *frozenRead) from(ctx context.Context, from *restore.Snapshot, unchanged meta.Bitmap) error {
	pieces, err := from.Locate(ctx, r.left)
	for i := 0; i < len(pieces) && err == nil; i++ {
		p := pieces[i]
		own := from.Volume() == r.t.cfg.Catalogue.Volume
		if p.Blocks = same(&p, r.h, own).Or(p.Blocks.And(unchanged)); p.Blocks.IsZero() {
			continue
		}
		err = from.Read(ctx, p, r.t.cfg.Catalogue.Keys, func(c store.Content) error {
			r.got, r.left.Blocks = r.got.With(c), r.left.Blocks.Without(c.Blocks)
			return nil
		})
	}
	return err
}
