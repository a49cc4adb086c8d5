package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// Find returns a snapshot of the volume of a name, which may have been several volumes' in turn. which is a
// group's name, a snapshot's name or number, or "" for the newest. In place of the name, the ID will do.
// more are volumes that the inventory may not list.
func (c *Client) Find(ctx context.Context, name, which string, more ...Volume,
) (*catalogue.Client, pack.Number, error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, 0, err
	}
	if g := inv.Group(which); g != nil {
		return c.findMember(ctx, inv, g, name)
	}
	for _, v := range more {
		if inv.Volume(v.ID) == nil {
			inv.Volumes = append(inv.Volumes, v)
		}
	}
	var best match
	var all []string
	for _, v := range inv.Volumes {
		if v.Name != name && string(v.ID) != name {
			continue
		}
		m, err := c.newestMatch(ctx, v, which)
		if err != nil {
			return nil, 0, err
		} else if m.Number == 0 {
			continue
		}
		all = append(all, fmt.Sprintf("%s@%d of %s", v.ID, m.Number, m.Time.UTC().Format(time.RFC3339)))
		if !m.Time.Before(best.Time) {
			best = m
		}
	}
	switch {
	case len(all) == 0:
		return nil, 0, inv.noSnapshot(c.Tenant, strings.TrimSuffix(name+"@"+which, "@"))
	case len(all) > 1 && which != "":
		return nil, 0, fmt.Errorf("%d volumes were called %s and have such a snapshot; write %s",
			len(all), name, strings.Join(all, ", or "))
	}
	return best.source, best.Number, nil
}

// FindGroup is Find for a group's name alone. What a failed group has left never passes for a member.
func (c *Client) FindGroup(ctx context.Context, name, group string) (*catalogue.Client, pack.Number, error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, 0, err
	}
	if inv.Group(group) == nil {
		return nil, 0, inv.noSnapshot(c.Tenant, "group "+group)
	}
	return c.findMember(ctx, inv, inv.Group(group), name)
}

func (c *Client) findMember(ctx context.Context, inv *Inventory, g *Group, name string,
) (*catalogue.Client, pack.Number, error) {
	if g.Deleting {
		return nil, 0, fmt.Errorf("%w: %s is being deleted", catalogue.ErrNoSnapshot, g.Name)
	}
	var names []string
	for _, m := range g.Members {
		if names = append(names, m.Volume); m.Volume == name || string(m.ID) == name {
			source, err := c.openMember(ctx, inv, m)
			return source, m.Number, err
		}
	}
	return nil, 0, fmt.Errorf("%w: %s has %s, and no volume %s", catalogue.ErrNoSnapshot, g.Name,
		strings.Join(names, ", "), name)
}

type match struct {
	source *catalogue.Client
	pack.Snapshot
}

func (c *Client) newestMatch(ctx context.Context, v Volume, which string) (m match, err error) {
	if _, err := c.Bucket.Head(ctx, v.ID.Catalogue()); errors.Is(err, bucket.ErrNotFound) {
		return m, nil // it never had a snapshot, so its key is not missed
	}
	if m.source, err = c.Open(ctx, v); err != nil {
		return m, err
	}
	all, err := m.source.Catalogue(ctx)
	if err != nil {
		return m, err
	}
	for _, s := range all.Snapshots {
		if s.Phase == pack.Stored && (which == "" || which == s.Name || which == s.Number.String()) {
			m.Snapshot = s
		}
	}
	return m, nil
}

func (inv *Inventory) noSnapshot(tenant, what string) error {
	var names []string
	for _, g := range slices.Backward(inv.Groups) {
		if !g.Deleting && len(names) < 5 {
			names = append(names, "@"+g.Name)
		}
	}
	hint := "a snapshot is restored in its own namespace only"
	if len(names) > 0 {
		hint = "its newest groups are " + strings.Join(names, ", ")
	}
	return fmt.Errorf("%w: namespace %s has no %s in this bucket; %s", catalogue.ErrNoSnapshot, tenant, what, hint)
}
