package inventory

import (
	"context"
	"errors"
	"slices"

	"github.com/remora-storage/remora/internal/retention"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// Release removes what a volume that no longer exists kept in the bucket for its cold data: the
// pins of its replicas and its automatic snapshots. If the volume was restored, Release also removes
// its pins on the source snapshot. Snapshots that users took, or that another volume pins, are kept.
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

// ReleaseSource removes the pins that a lazily restored volume has on the snapshot that it was restored
// from. The caller must know that no replica of the volume reads that snapshot.
func (c *Client) ReleaseSource(ctx context.Context, restored pack.Volume) error {
	return c.unpinEverywhere(ctx, func(pin string) bool { return pack.IsOriginPin(pin, restored) })
}

// ReleaseSourceOf is like ReleaseSource for some replicas. It keeps the pin of the volume's first one.
func (c *Client) ReleaseSourceOf(ctx context.Context, restored pack.Volume, replicas []string) error {
	return c.unpinEverywhere(ctx, func(pin string) bool {
		return slices.ContainsFunc(replicas, func(id string) bool { return pin == pack.OriginPin(restored, id) })
	})
}

// unpinEverywhere removes the pins with matching IDs from the snapshots of all volumes.
func (c *Client) unpinEverywhere(ctx context.Context, matches func(pin string) bool) error {
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	for _, v := range inv.Volumes {
		source, err := c.Open(ctx, v)
		if errors.As(err, new(noKeyError)) { // the volume may be unrelated, and its key may be elsewhere
			continue
		} else if err != nil {
			return err
		}
		all, err := source.Catalogue(ctx)
		if errors.Is(err, catalogue.ErrNoSnapshot) || isCorrupt(err) {
			continue
		} else if err != nil {
			return err
		}
		if matches(string(v.ID)) && source.Writer.Check(all.Site) != nil { // the active site's pins match, too
			continue
		}
		for _, s := range all.Snapshots {
			if slices.ContainsFunc(s.Pins, func(p pack.Pin) bool { return matches(p.ID) }) {
				err = errors.Join(err, source.UnpinMatching(ctx, s.Number, matches))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteMatching drops the pins of all replicas, and deletes the matching snapshots of volume v that
// nothing else needs.
func (c *Client) deleteMatching(ctx context.Context, source *catalogue.Client, v Volume, matches func(pack.Snapshot) bool,
) error {
	all, err := source.Catalogue(ctx)
	if err != nil || source.Writer.Check(all.Site) != nil { // the volume continues at another site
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

// PruneUnscheduled deletes each affected group without a schedule once every one of its volumes is in
// as many newer groups of that kind as keep returns for its ID. It continues after errors.
func (c *Client) PruneUnscheduled(ctx context.Context, keep func(id string) int, affected func(Group) bool,
) (deleted []string, _ error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	var expired []string
	var counted []Group
	for _, g := range inv.Groups {
		if g.Schedule == "" && g.Deleting {
			expired = append(expired, g.Name)
		} else if g.Schedule == "" && !Managed(g.Name) {
			counted = append(counted, g)
		}
	}
	for _, g := range retention.Expired(counted, Group.retained, keep) {
		if affected(g) {
			expired = append(expired, g.Name)
		}
	}
	return c.deleteAll(ctx, expired)
}

// retained returns the members of a group as package retention counts them.
func (g Group) retained() (members []retention.Member) {
	for _, m := range g.Members {
		members = append(members, retention.Member{Volume: string(m.ID), Number: uint64(m.Number)})
	}
	return members
}
