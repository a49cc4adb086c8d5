package replication

import (
	"context"
	"slices"

	"github.com/remora-storage/remora/cachefs/store"
)

// Freeze is apply.Loop.Freeze. Programs do not wait meanwhile. The caller holds the store.
func (g *Group) Freeze(ctx context.Context, fixed func() (store.Label, error)) (*store.Frozen, error) {
	return g.apply.Freeze(ctx, fixed)
}

// GiveBack has the slots of a frozen state that was dropped go back to the disk, also while nothing is written.
func (g *Group) GiveBack() { g.apply.Wake() }

// Attach runs work beside a replica that was just opened. Its context ends when the group is closed.
func (g *Group) Attach(work func(context.Context)) { g.running.Go(func() { work(g.ctx) }) }

// yieldFrozen gives up a frozen state of any replica here, so that a write need not fail; false if none helps.
func (d *Disk) yieldFrozen() bool {
	var groups []*Group
	d.mu.Lock()
	for _, g := range d.groups {
		if s := g.Store(); s != nil && len(s.Frozen()) > 0 {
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
		return g.Store().YieldFrozen()
	})
}
