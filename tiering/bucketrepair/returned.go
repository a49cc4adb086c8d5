package bucketrepair

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// A missing manifest does not prove that its snapshot was deleted. A rebuild therefore keeps the
// packs that no manifest references for the hold, and a later repair lists the snapshot again if its
// manifest has been put back.

// sweepMargin is how long before garbage is due a repair stops using it. It covers clock skew.
const sweepMargin = time.Hour

// findReturned returns the snapshots whose manifests were missing or corrupt during an earlier
// repair, and are intact now.
func (r *repair) findReturned(ctx context.Context, c *pack.Catalogue) (returned []pack.Number, _ error) {
	deleted := map[pack.Number]bool{}
	for _, g := range c.Garbage {
		deleted[g.Manifest] = true
	}
	for _, n := range r.objects.manifests {
		s := c.Find(n)
		if deleted[n] || s != nil && (s.Phase != pack.Stored || !s.Time.IsZero()) {
			continue
		}
		m, err := r.Source.Manifest(ctx, n)
		if isCorrupt(err) || errors.Is(err, bucket.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if !m.Time.IsZero() && r.hasPacks(c, m) {
			returned = append(returned, n)
		}
	}
	return returned, nil
}

// hasPacks reports whether all packs of a manifest exist, and no sweep is about to delete one.
func (r *repair) hasPacks(c *pack.Catalogue, m *pack.Manifest) bool {
	due := slices.DeleteFunc(slices.Clone(c.Garbage), func(g pack.Garbage) bool {
		return !g.Deleted && r.now.Before(g.Since.Add(catalogue.Grace-sweepMargin))
	})
	for _, p := range m.Packs {
		_, exists := slices.BinarySearchFunc(r.objects.packs, p.ID, comparePacks)
		swept := slices.ContainsFunc(due, func(g pack.Garbage) bool {
			return g.Packs.Upload == p.ID.Upload && g.Packs.First <= p.ID.N && p.ID.N < g.Packs.End
		})
		if !exists || swept {
			return false
		}
	}
	return true
}

// withoutManifest returns the snapshots that have garbage packs but no manifest in a rebuilt catalog.
func (r *repair) withoutManifest(c *pack.Catalogue) (numbers []pack.Number) {
	for _, g := range c.Garbage {
		if n := g.Packs.Upload; n != 0 && !slices.Contains(r.objects.manifests, n) {
			numbers = append(numbers, n)
		}
	}
	return slices.Compact(numbers)
}
