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
		if deleted[n] || s != nil && s.Phase == pack.Stored && !s.Time.IsZero() {
			continue
		}
		m, err := r.Source.Manifest(ctx, n)
		if isCorrupt(err) || errors.Is(err, bucket.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		// An upload's own entry is not newer than its manifest, but that of addUnfinished is.
		uploading := s != nil && s.Phase != pack.Stored && !m.Time.Before(s.Time)
		if !uploading && !m.Time.IsZero() && r.hasPacks(c, m) {
			returned = append(returned, n)
		}
	}
	return returned, nil
}

// hasPacks reports whether all packs of a manifest exist, and no sweep is about to delete one.
func (r *repair) hasPacks(c *pack.Catalogue, m *pack.Manifest) bool {
	swept := make([]bool, len(r.objects.packs))
	for _, g := range c.Garbage {
		if !g.Deleted && r.now.Before(g.Since.Add(catalogue.Grace-sweepMargin)) {
			continue
		}
		first, _ := slices.BinarySearchFunc(r.objects.packs, pack.ID{Upload: g.Packs.Upload, N: g.Packs.First}, pack.ID.Compare)
		end, _ := slices.BinarySearchFunc(r.objects.packs, pack.ID{Upload: g.Packs.Upload, N: g.Packs.End}, pack.ID.Compare)
		for i := first; i < end; i++ {
			swept[i] = true
		}
	}
	return !slices.ContainsFunc(m.Packs, func(p pack.Info) bool {
		i, exists := slices.BinarySearchFunc(r.objects.packs, p.ID, pack.ID.Compare)
		return !exists || swept[i]
	})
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

// unfinished returns the number of the unfinished upload in a rebuilt catalog, or 0.
func unfinished(c *pack.Catalogue) pack.Number {
	if s := c.Find(c.Numbers); s != nil && s.Phase == pack.Uploading {
		return s.Number
	}
	return 0
}
