package inventory

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// Release removes what a volume that no longer exists kept in the bucket for its cold data: the
// pins of its replicas and its automatic snapshots. If the volume was restored, Release also removes
// its pin on the source snapshot. Snapshots that users took, or that another volume pins, are kept.
// Release is idempotent.
func (c *Client) Release(ctx context.Context, v Volume, restored bool) error {
	if restored {
		if err := c.ReleaseSource(ctx, v.ID); err != nil {
			return err
		}
	}
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	if c.isMissing(ctx, v.ID.Catalogue()) {
		return nil
	}
	if listed := inv.Volume(v.ID); listed != nil {
		v = *listed
	}
	source, err := c.Open(ctx, v)
	if err != nil {
		return err
	}
	return c.deleteMatching(ctx, source, v, func(s pack.Snapshot) bool { return s.Automatic })
}

// ReleaseSource removes the pin that a lazily restored volume has on the snapshot that it was restored
// from. The caller must know that no replica of the volume reads that snapshot.
func (c *Client) ReleaseSource(ctx context.Context, restored pack.Volume) error {
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	for _, other := range inv.Volumes {
		if err := c.unpinSource(ctx, other, string(restored)); err != nil {
			return err
		}
	}
	return nil
}

// unpinSource removes the pins with the given ID from a volume's snapshots.
func (c *Client) unpinSource(ctx context.Context, v Volume, pin string) error {
	source, err := c.Open(ctx, v)
	if errors.As(err, new(noKeyError)) { // the volume may be unrelated, and its key may be elsewhere
		return nil
	} else if err != nil {
		return err
	}
	all, err := source.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) || isCorrupt(err) {
		return nil
	} else if err != nil {
		return err
	}
	for _, s := range all.Snapshots {
		if slices.ContainsFunc(s.Pins, func(p pack.Pin) bool { return p.ID == pin }) {
			err = errors.Join(err, source.Unpin(ctx, s.Number, pin))
		}
	}
	return err
}

// deleteMatching drops the pins of all replicas, and deletes the matching snapshots of volume v that
// nothing else needs.
func (c *Client) deleteMatching(ctx context.Context, source *catalogue.Client, v Volume, matches func(pack.Snapshot) bool,
) error {
	all, err := source.Catalogue(ctx)
	if err != nil {
		return err
	}
	var replicas []string
	for _, s := range all.Snapshots {
		for _, p := range s.Pins {
			if p.Replica != "" {
				replicas = append(replicas, p.Replica)
			}
		}
	}
	if err := source.DropReplicaPins(ctx, replicas); err != nil {
		return err
	}
	for _, s := range all.Snapshots {
		if !matches(s) {
			continue
		}
		err := c.checkMember(ctx, "", Member{Volume: v.Name, ID: v.ID, Number: s.Number})
		if err == nil {
			err = source.Delete(ctx, s.Number, true)
		}
		if err != nil && !errors.Is(err, catalogue.ErrNoSnapshot) && !errors.Is(err, catalogue.ErrPinned) {
			return err
		}
	}
	return sweep(ctx, source)
}

// PruneUnscheduled deletes each group without a schedule once every one of its volumes is in at
// least keep newer groups of that kind. It continues after errors.
func (c *Client) PruneUnscheduled(ctx context.Context, keep int) (deleted []string, _ error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	counted := func(g Group) bool { return g.Schedule == "" && !Managed(g.Name) && !g.Deleting }
	kept := newestGroups(inv.Groups, counted, keep)
	var expired []string
	for _, g := range inv.Groups {
		if g.Schedule == "" && g.Deleting || counted(g) && !kept[g.Name] {
			expired = append(expired, g.Name)
		}
	}
	return c.deleteAll(ctx, expired)
}

// newestGroups returns the names of the newest n counted groups of each volume. It orders them by
// snapshot number, because their times may come from the clocks of different nodes.
func newestGroups(groups []Group, counted func(Group) bool, n int) map[string]bool {
	type entry struct {
		group  string
		number pack.Number
	}
	byVolume := map[pack.Volume][]entry{}
	for _, g := range groups {
		if !counted(g) {
			continue
		}
		for _, m := range g.Members {
			byVolume[m.ID] = append(byVolume[m.ID], entry{g.Name, m.Number})
		}
	}
	names := map[string]bool{}
	for _, entries := range byVolume {
		slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.number, b.number) })
		for _, e := range entries[max(0, len(entries)-n):] {
			names[e.group] = true
		}
	}
	return names
}
