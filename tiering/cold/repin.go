package cold

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// findCovering returns the newest snapshot that has every evicted block, or nil. A replica uses it
// after its pin was lost with the catalog.
func (t *Tier) findCovering(ctx context.Context, s *store.Store, c *pack.Catalogue) (*restore.Snapshot, error) {
	for _, entry := range slices.Backward(c.Snapshots) {
		if entry.Phase != pack.Stored {
			continue
		}
		from, err := t.snapshot(ctx, entry.Number)
		if err == nil {
			err = lister(s.Evictor.Evicted).each(ctx, func(w store.Want) error { return checkCovered(ctx, s, from, w) })
		}
		if err == nil || !isLost(err) {
			return from, err
		}
	}
	return nil, nil
}

// checkCovered returns errNotInBucket unless the snapshot has the evicted blocks of a chunk.
func checkCovered(ctx context.Context, s *store.Store, from *restore.Snapshot, w store.Want) error {
	pieces, err := from.Locate(ctx, w)
	if err != nil {
		return err
	}
	h, err := s.Evictor.Holding(w.Ino, w.Chunk)
	if err != nil {
		return err
	}
	var stored meta.Bitmap
	for i := range pieces {
		stored = stored.Or(same(&pieces[i], h, true))
	}
	if h.Evicted.Without(stored).Count() > 0 {
		return errNotInBucket
	}
	return nil
}

// pinnedByOthers returns the other replicas that have a pin. Without Config.Members it returns
// none, because this replica then never drops their pins.
func (t *Tier) pinnedByOthers(c *pack.Catalogue) (replicas []string) {
	if t.cfg.Members == nil {
		return nil
	}
	for _, s := range c.Snapshots {
		for _, p := range s.Pins {
			if p.Replica != "" && p.Replica != t.cfg.ID && !p.Former {
				replicas = append(replicas, p.Replica)
			}
		}
	}
	return replicas
}

// anyRemoved reports whether any of the replicas is no longer a member of the volume.
func (t *Tier) anyRemoved(ctx context.Context, replicas []string) bool {
	if len(replicas) == 0 {
		return false
	}
	members, err := t.cfg.Members(ctx)
	return err == nil && slices.Contains(members, t.cfg.ID) &&
		slices.ContainsFunc(replicas, func(id string) bool { return !slices.Contains(members, id) })
}

// repin restores the pin after the origin's catalog was rebuilt. The caller must hold
// Tier.rounding.
func (o *origin) repin(ctx context.Context, volume string) error {
	c, err := o.source.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	} else if err != nil {
		return err
	}
	entry := cmp.Or(c.Find(o.Number), &pack.Snapshot{})
	if entry.Phase != pack.Stored || slices.ContainsFunc(entry.Pins, func(p pack.Pin) bool { return p.ID == o.Pin }) {
		return nil
	}
	return o.source.PinForever(ctx, o.Number, o.Pin, volume)
}
