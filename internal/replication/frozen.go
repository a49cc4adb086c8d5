package replication

import (
	"context"
	"slices"

	"github.com/remora-storage/remora/cachefs/store"
)

// Freeze creates a frozen state of the store; see apply.Loop.Freeze. Applications can keep writing
// meanwhile. The caller must hold the store (see Hold).
func (g *Group) Freeze(ctx context.Context, fixed func() (store.Label, error)) (*store.Frozen, error) {
	return g.apply.Freeze(ctx, fixed)
}

// GiveBack wakes the apply loop, so that the arena slots of a dropped frozen state are returned to
// the disk even if the volume is idle.
func (g *Group) GiveBack() { g.apply.Wake() }

// Attach runs work in the background for a newly opened replica. The context of work is canceled
// when the group is closed.
func (g *Group) Attach(work func(context.Context)) { g.running.Go(func() { work(g.ctx) }) }

// yieldFrozen drops a frozen state of any replica on this disk, so that a write need not fail with
// ENOSPC. It returns false if no frozen state was dropped.
func (d *Disk) yieldFrozen() bool {
	var groups []*Group
	d.mu.Lock()
	for _, g := range d.groups {
		if s := g.Store(); s != nil && len(s.Freezer.Frozen()) > 0 {
			groups = append(groups, g)
		}
	}
	d.mu.Unlock()
	return slices.ContainsFunc(groups, func(g *Group) bool {
		_, release, err := g.Hold(g.ctx)
		if err != nil {
			return false
		}
		defer release()
		return g.Store().Freezer.YieldFrozen()
	})
}
