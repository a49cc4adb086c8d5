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

// Verdict is what Verify has found of the content that a replica has only in the bucket.
type Verdict struct {
	Bytes  int64    `json:"bytes"`
	Lost   []string `json:"lost"`             // paths of the files of which the bucket lacks something
	Damage string   `json:"damage,omitempty"` // the first that was met
	// Elsewhere is set if no snapshot in this bucket even lists some of the content. A wrong URL looks
	// like that, so the files may be intact.
	Elsewhere bool `json:"elsewhere,omitempty"`
}

// Verify looks for every cold block as a reader would, and stores none. Those in the volume's own snapshots
// are downloaded only with read: restore.Verify does that, too. An error means that the bucket could not be
// asked.
func (t *Tier) Verify(ctx context.Context, read bool) (v Verdict, err error) {
	err = t.withStore(ctx, func(ctx context.Context, s *store.Store) error {
		var lost []meta.Ino
		t.reading.Store(nil) // the catalogue may not have that snapshot any more
		for _, list := range []lister{s.Evicted, s.Missing} {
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
		h, err := s.Holding(w.Ino, w.Chunk)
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
