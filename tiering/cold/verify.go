package cold

import (
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/restore"
)

// Verdict is the result of Verify for the blocks that a replica has only in the bucket.
type Verdict struct {
	Bytes  int64    `json:"bytes"`
	Lost   []string `json:"lost"`             // paths of files with blocks missing from the bucket
	Damage string   `json:"damage,omitempty"` // first error encountered
	// Elsewhere is set if some blocks are not listed in any snapshot in this bucket. A wrong bucket
	// URL has that effect, so the files may be intact.
	Elsewhere bool `json:"elsewhere,omitempty"`
}

// Verify locates every cold block as a reader would, without storing it. Blocks in the volume's own
// snapshots are downloaded only if read is set, because restore.Verify also checks them. Lost
// blocks are reported in the verdict; an error means that the check could not be completed.
func (t *Tier) Verify(ctx context.Context, read bool) (v Verdict, err error) {
	err = t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		var lost []meta.Ino
		t.reading.Store(nil) // the cached snapshot may no longer be in the catalog
		for _, list := range []lister{s.Evictor.Evicted, s.Filler.Missing} {
			err := list.each(ctx, func(w store.Want) error {
				bytes, err := t.verify(ctx, s, w, read)
				if v.Bytes += bytes; !isLost(err) || errors.Is(err, catalogue.ErrNeedsRepair) {
					return err
				}
				v.Elsewhere = v.Elsewhere || !restore.IsDamage(err) || errors.Is(err, errNoOrigin)
				if lost = append(lost, w.Ino); v.Damage == "" {
					v.Damage = err.Error()
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		slices.Sort(lost)
		v.Lost = meta.Paths(s.Scan, slices.Compact(lost)...)
		return nil
	})
	return v, err
}

func (t *Tier) verify(ctx context.Context, s *store.Store, w store.Want, read bool) (bytes int64, err error) {
	for attempt := 1; ; attempt++ {
		h, err := s.Evictor.Holding(w.Ino, w.Chunk)
		if w.Blocks = w.Blocks.And(t.cold(h)); err != nil || w.IsZero() {
			return 0, err
		}
		f := &fetch{t: t, s: s, h: h, left: w.Blocks}
		f.onPiece = func(from *restore.Snapshot, p restore.Piece) (err error) {
			if read || from.Volume() != t.cfg.Catalogue.Volume {
				err = from.Read(ctx, p, nil, func(store.Content) error { return nil })
			}
			if err == nil {
				f.left = f.left.Without(p.Blocks)
			}
			return err
		}
		if err = f.run(ctx, attempt > 1); !isLost(err) || attempt == attempts {
			return w.Bytes(), err
		}
	}
}
