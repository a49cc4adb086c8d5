package inventory

import (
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
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	if restored {
		for _, other := range inv.Volumes {
			if err := c.unpinSource(ctx, other, string(v.ID)); err != nil {
				return err
			}
		}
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
	return deleteMatching(ctx, source, func(s pack.Snapshot) bool { return s.Automatic })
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

// deleteMatching drops the pins of all replicas, and deletes the matching snapshots that have no other
// pin.
func deleteMatching(ctx context.Context, source *catalogue.Client, matches func(pack.Snapshot) bool) error {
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
		err := source.Delete(ctx, s.Number, true)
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
	var expired []string
	newer := map[pack.Volume]int{}
	for _, g := range slices.Backward(inv.Groups) {
		if g.Schedule != "" || Managed(g.Name) && !g.Deleting {
			continue
		}
		if g.Deleting || !slices.ContainsFunc(g.Members, func(m Member) bool { return newer[m.ID] < keep }) {
			expired = append(expired, g.Name)
			continue
		}
		for _, m := range g.Members {
			newer[m.ID]++
		}
	}
	slices.Reverse(expired)
	return c.deleteAll(ctx, expired)
}
