package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/tiering/pack"
)

// ErrNameTaken means that two inventories have different groups of the same name.
var ErrNameTaken = errors.New("another snapshot has the name")

// Merge adds the volumes and groups of another bucket's inventory, whose catalogs have been copied. The
// groups of those volumes replace the ones that are listed here, unless this bucket has a newer catalog of
// a member. With dryRun, Merge only reports whether it would fail.
func (c *Client) Merge(ctx context.Context, from *Inventory, newer map[pack.Volume]bool, dryRun bool) error {
	if !dryRun {
		return c.edit(ctx, func(inv *Inventory) error { return inv.absorb(from, newer) })
	}
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	return inv.absorb(from, newer)
}

// DeletedIn returns the names of the groups that a later version of the inventory no longer offers, by
// the volumes of their members.
func (inv *Inventory) DeletedIn(later *Inventory) map[pack.Volume][]string {
	offered, deleted := map[string]*Group{}, map[pack.Volume][]string{}
	for i, g := range later.Groups {
		if !g.Deleting {
			offered[g.Name] = &later.Groups[i]
		}
	}
	for _, g := range inv.Groups {
		if !g.Same(offered[g.Name]) {
			for _, m := range g.Members {
				deleted[m.ID] = append(deleted[m.ID], g.Name)
			}
		}
	}
	return deleted
}

// Unlist removes groups from the inventory, and leaves their snapshots alone.
func (c *Client) Unlist(ctx context.Context, names []string) error {
	return c.edit(ctx, func(inv *Inventory) error {
		inv.Groups = slices.DeleteFunc(inv.Groups, func(g Group) bool { return slices.Contains(names, g.Name) })
		return nil
	})
}

func (inv *Inventory) absorb(from *Inventory, newer map[pack.Volume]bool) error {
	copied, index := map[pack.Volume]bool{}, map[pack.Volume]int{}
	for i, v := range inv.Volumes {
		index[v.ID] = i
	}
	for _, v := range from.Volumes {
		copied[v.ID] = !newer[v.ID]
		if i, listed := index[v.ID]; !listed {
			inv.Volumes = append(inv.Volumes, v)
		} else if copied[v.ID] {
			inv.Volumes[i] = v
		}
	}
	isCopied := func(g Group) bool {
		return !slices.ContainsFunc(g.Members, func(m Member) bool { return !copied[m.ID] })
	}
	inv.Groups = slices.DeleteFunc(inv.Groups, func(g Group) bool { return len(g.Members) > 0 && isCopied(g) })
	kept := map[string]Group{}
	for _, g := range inv.Groups {
		kept[g.Name] = g
	}
	for _, g := range from.Groups {
		switch other, taken := kept[g.Name]; {
		case !isCopied(g):
		case !taken:
			inv.Groups = append(inv.Groups, g)
		case !g.Same(&other):
			return fmt.Errorf("%w %s", ErrNameTaken, g.Name)
		}
	}
	slices.SortStableFunc(inv.Groups, func(a, b Group) int { return a.Time.Compare(b.Time) })
	return nil
}
