package inventory

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrExists means that another snapshot group has the same name.
var ErrExists = errors.New("a snapshot with this name already exists in the bucket; choose another name")

// ErrOvertaken is a permanent catalogue.ErrNoSnapshot: a later snapshot is already stored, and a
// volume's snapshots are stored in chronological order.
var ErrOvertaken = fmt.Errorf("%w, and a later snapshot is already stored", catalogue.ErrNoSnapshot)

// Same reports whether g and other are the same group. It compares times in whole seconds, which is
// the precision that Kubernetes stores.
func (g *Group) Same(other *Group) bool {
	return other != nil && g.Name == other.Name && slices.EqualFunc(g.Members, other.Members, func(a, b Member) bool {
		return a.ID == b.ID && a.Time.Unix() == b.Time.Unix() && (a.Number == b.Number || a.Number*b.Number == 0)
	})
}

func (g *Group) pin() string { return catalogue.GroupPin + g.Name }

func (c *Client) openMember(ctx context.Context, inv *Inventory, m Member) (*catalogue.Client, error) {
	if err := ctx.Err(); err != nil { // opening an unencrypted volume sends no request
		return nil, err
	}
	v := inv.Volume(m.ID)
	if v == nil {
		return nil, c.notListed(m)
	}
	return c.Open(ctx, *v)
}

func (c *Client) notListed(m Member) error {
	return fmt.Errorf("%w: %s does not list volume %s", catalogue.ErrNoSnapshot, c.object(), m.ID)
}

// Add pins the members of a group and lists the group in the inventory. The members must be
// registered and stored. Add is idempotent.
func (c *Client) Add(ctx context.Context, g Group) error {
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	for _, m := range g.Members {
		source, err := c.openMember(ctx, inv, m)
		if err == nil {
			err = source.PinForever(ctx, m.Number, g.pin(), g.Name)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", m.Volume, err)
		}
	}
	g.Owner, g.Class = c.Owner, c.Class
	return c.edit(ctx, func(inv *Inventory) error {
		// This is another inventory if the class was given another bucket after the first read.
		for _, m := range g.Members {
			if inv.Volume(m.ID) == nil {
				return c.notListed(m)
			}
			inv.Volume(m.ID).Owner = cmp.Or(c.Owner, inv.Volume(m.ID).Owner)
		}
		if other := inv.Group(g.Name); other == nil {
			inv.Groups = append(inv.Groups, g)
			slices.SortStableFunc(inv.Groups, func(a, b Group) int { return a.Time.Compare(b.Time) })
		} else if !g.Same(other) {
			return ErrExists
		}
		return nil
	})
}

// Delete removes a group and its snapshots, or returns catalogue.ErrNoSnapshot or ErrInUse. After any
// other error, the group may be marked as Deleting: it can no longer be restored, and the next Delete
// or Prune continues. In a bucket that stays full, Delete frees the space and returns
// catalogue.ErrStillListed.
func (c *Client) Delete(ctx context.Context, name string) error {
	listed, err := c.deleteListed(ctx, name)
	if !listed && errors.Is(err, catalogue.ErrNoSnapshot) {
		return c.deleteUnlisted(ctx, name, err)
	}
	return err
}

// deleteListed is like Delete, but does not search the catalogs of all volumes for a group that is not listed.
func (c *Client) deleteListed(ctx context.Context, name string) (listed bool, _ error) {
	var g *Group
	var sources []*catalogue.Client
	err := c.edit(ctx, func(inv *Inventory) (err error) {
		if g, sources = inv.Group(name), nil; g == nil {
			return inv.noSnapshot(c.Tenant, name)
		}
		opened := make([]*catalogue.Client, len(g.Members))
		for i, m := range g.Members { // open all members first, so that a missing key changes nothing
			if opened[i], err = c.openMember(ctx, inv, m); err != nil {
				return fmt.Errorf("%s: volume %s: %w", name, m.Volume, err)
			}
		}
		if err := c.checkGroup(ctx, g, opened); err != nil {
			return err
		}
		g.Deleting, sources = true, opened
		return nil
	})
	if err != nil && (sources == nil || !errors.Is(err, bucket.ErrNoRoom)) {
		return g != nil, err
	}
	if err := c.deleteMembers(ctx, sources, g); err != nil {
		return true, err
	}
	err = c.edit(ctx, func(inv *Inventory) error {
		inv.Groups = slices.DeleteFunc(inv.Groups, func(other Group) bool { return g.Same(&other) })
		return nil
	})
	if errors.Is(err, bucket.ErrNoRoom) {
		err = fmt.Errorf("%s: %w: %w", name, catalogue.ErrStillListed, err)
	}
	return true, err
}

// deleteMembers deletes the snapshots of a group. In a full bucket it makes a second pass, because
// deleting a later member may free the space needed to update an earlier member's catalog.
func (c *Client) deleteMembers(ctx context.Context, sources []*catalogue.Client, g *Group) (pending error) {
	for range 2 {
		pending = nil
		for i, m := range g.Members {
			err := c.checkMember(ctx, g.Name, m)
			if err == nil {
				err = deleteMember(ctx, sources[i], g, m.Number)
			}
			if errors.Is(err, catalogue.ErrStillListed) {
				pending = fmt.Errorf("%s: %w", g.Name, err)
			} else if err != nil {
				return fmt.Errorf("%s: volume %s: %w", g.Name, m.Volume, err)
			}
		}
		if pending == nil {
			break
		}
	}
	return pending
}

// deleteUnlisted deletes the snapshots that an interrupted Add has pinned. It returns notFound if
// there are none.
func (c *Client) deleteUnlisted(ctx context.Context, name string, notFound error) error {
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	g := &Group{Name: name}
	var sources []*catalogue.Client
	for _, v := range inv.Volumes {
		source, err := c.Open(ctx, v)
		var all *pack.Catalogue
		if err == nil {
			all, err = source.Catalogue(ctx)
		}
		if err != nil { // the volume may be unrelated to the group, and its key may be elsewhere
			continue
		}
		for _, s := range all.Snapshots {
			if slices.ContainsFunc(s.Pins, func(p pack.Pin) bool { return p.ID == g.pin() }) {
				sources = append(sources, source)
				g.Members = append(g.Members, Member{Volume: v.Name, ID: v.ID, Number: s.Number})
			}
		}
	}
	if len(sources) == 0 {
		return notFound
	}
	return c.deleteMembers(ctx, sources, g)
}

func deleteMember(ctx context.Context, source *catalogue.Client, g *Group, n pack.Number) error {
	if err := source.Unpin(ctx, n, g.pin()); err != nil && !errors.Is(err, bucket.ErrNoRoom) {
		return err
	}
	if err := source.DeleteMember(ctx, n, g.Name); err != nil && !errors.Is(err, catalogue.ErrNoSnapshot) {
		return err
	}
	return sweep(ctx, source)
}

// sweep collects a volume's garbage. After the last snapshot it does so immediately, because nothing
// sweeps a deleted volume again.
func sweep(ctx context.Context, source *catalogue.Client) error {
	left, err := source.Catalogue(ctx)
	_, err = source.Sweep(ctx, catalogue.SweepOptions{Now: err == nil && len(left.Snapshots) == 0})
	return err
}

// Locate sets the number and size of a member from the volume's catalog. It returns
// catalogue.ErrNoSnapshot if the member is not stored.
func (c *Client) Locate(ctx context.Context, v Volume, group string, m *Member) error {
	source, err := c.Open(ctx, v)
	if err != nil {
		return err
	}
	all, err := source.Catalogue(ctx)
	if err != nil {
		return err
	}
	for _, s := range slices.Backward(all.Snapshots) {
		sameTime := s.Time.Equal(m.Time) || s.Time.Truncate(time.Second).Equal(m.Time)
		if s.Phase == pack.Stored && s.Name == group && sameTime {
			m.Number, m.Bytes = s.Number, s.Bytes
			return nil
		}
	}
	if newest := all.Newest(); newest != nil && newest.Time.Truncate(time.Second).After(m.Time) {
		return ErrOvertaken
	}
	return catalogue.ErrNoSnapshot
}

// Discard deletes the stored snapshots of a failed group. volumes corresponds to g.Members.
func (c *Client) Discard(ctx context.Context, g Group, volumes []Volume) error {
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	g.Members, volumes = slices.Clone(g.Members), slices.Clone(volumes)
	for i := range g.Members {
		if listed := inv.Volume(volumes[i].ID); listed != nil { // the caller has no key ID for a deleted volume
			volumes[i] = *listed
		}
		err := c.Locate(ctx, volumes[i], g.Name, &g.Members[i])
		if err != nil && !errors.Is(err, catalogue.ErrNoSnapshot) {
			return err
		}
	}
	if !slices.ContainsFunc(g.Members, func(m Member) bool { return m.Number == 0 }) {
		// An Add may have succeeded although its response was lost. This write also prevents a
		// delayed Add from taking effect.
		err := c.edit(ctx, func(inv *Inventory) error {
			inv.Groups = slices.DeleteFunc(inv.Groups, func(other Group) bool { return g.Same(&other) })
			inv.Nonce = rand.Text()
			return nil
		})
		if err != nil {
			return err
		}
	}
	for i, m := range g.Members {
		source, err := c.Open(ctx, volumes[i])
		if err == nil && m.Number != 0 {
			err = deleteMember(ctx, source, &g, m.Number)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
