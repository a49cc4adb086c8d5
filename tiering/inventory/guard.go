package inventory

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/remora-storage/remora/internal/shell"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// ErrInUse means that a group was not deleted, and can still be restored, because something will
// look it up by name.
var ErrInUse = errors.New("the snapshot is in use")

// Guard knows the users of snapshots from records outside the bucket, so it also protects a snapshot
// whose pins were lost with a catalog. Any error prevents the deletion. A method may be called several
// times for one deletion, and must not change its arguments.
type Guard interface {
	// CheckGroup returns ErrInUse if the group must stay restorable.
	CheckGroup(ctx context.Context, g *Group) error
	// CheckMember returns catalogue.ErrPinned if the data of a snapshot must be kept. group is empty
	// for a snapshot that is not deleted as part of a group.
	CheckMember(ctx context.Context, group string, m Member) error
}

// checkGroup returns ErrInUse if a group must not be marked as Deleting. sources corresponds to
// g.Members.
func (c *Client) checkGroup(ctx context.Context, g *Group, sources []*catalogue.Client) error {
	for _, source := range sources {
		if err := checkSite(ctx, source); errors.Is(err, catalogue.ErrOtherSite) {
			return fmt.Errorf("%w: %w", ErrInUse, err)
		} else if err != nil {
			return err
		}
	}
	if g.Deleting {
		return nil
	}
	if c.Guard != nil {
		if err := c.Guard.CheckGroup(ctx, g); err != nil {
			return err
		}
	}
	for i, m := range g.pinnedByContents() {
		if err := g.checkContentPins(ctx, m, sources[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkContentPins returns ErrInUse if a content has pinned a member.
func (g *Group) checkContentPins(ctx context.Context, m Member, source *catalogue.Client) error {
	all, err := source.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	} else if err != nil {
		return err
	}
	for _, p := range pinsOf(all, m.Number) {
		if strings.HasPrefix(p.ID, contentPin) {
			return fmt.Errorf("%w: %s has pinned %s, possibly from another cluster; fix: delete that content or, if it no "+
				"longer exists, first run remora snapshot delete %s@%d --force", ErrInUse, p.For, g.Name, shell.Word(m.Volume), m.Number)
		}
	}
	return nil
}

// checkSite is like source.CheckSite, but leaves a catalog that needs a repair to the step that uses it.
func checkSite(ctx context.Context, source *catalogue.Client) error {
	if err := source.CheckSite(ctx); !errors.Is(err, catalogue.ErrNeedsRepair) {
		return err
	}
	return nil
}

func (c *Client) checkMember(ctx context.Context, group string, m Member) error {
	if c.Guard == nil {
		return nil
	}
	return c.Guard.CheckMember(ctx, group, m)
}

// contentPin, followed by the name of a VolumeSnapshotContent, is the ID of that content's pin.
const contentPin = "content/"

// pinnedByContents returns the members that a content pins if it names the group or one of them. It
// returns none for a group that retention never deletes.
func (g *Group) pinnedByContents() []Member {
	if Managed(g.Name) {
		return nil
	}
	return g.Members
}

func pinsOf(c *pack.Catalogue, n pack.Number) []pack.Pin {
	if s := c.Find(n); s != nil {
		return s.Pins
	}
	return nil
}

// PinForContent keeps a group restorable, in every cluster that shares the bucket, until
// UnpinForContent. It reports whether the pin was missing, and otherwise writes nothing. It returns
// catalogue.ErrNoSnapshot if the group is gone or is being deleted.
func (c *Client) PinForContent(ctx context.Context, group, content string) (added bool, _ error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return false, err
	}
	g := inv.Group(group)
	if g == nil || g.Deleting {
		return false, inv.noSnapshot(c.Tenant, group)
	}
	for _, m := range g.pinnedByContents() {
		missing, err := c.EnsurePin(ctx, m.ID, m.Number, contentPin+content, "VolumeSnapshotContent "+content)
		if err != nil {
			return false, err
		}
		added = added || missing
	}
	if !added {
		return false, nil
	}
	// This write makes a concurrent Delete start over, and find the pin.
	return true, c.edit(ctx, func(inv *Inventory) error {
		if now := inv.Group(group); !g.Same(now) || now.Deleting {
			return inv.noSnapshot(c.Tenant, group)
		}
		inv.Nonce = rand.Text()
		return nil
	})
}

// UnpinForContent undoes PinForContent. It does nothing if the group does not exist.
func (c *Client) UnpinForContent(ctx context.Context, group, content string) error {
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	g := inv.Group(group)
	if g == nil {
		return nil
	}
	for _, m := range g.pinnedByContents() {
		source, err := c.openMember(ctx, inv, m)
		if err == nil {
			err = source.Unpin(ctx, m.Number, contentPin+content)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// EnsurePin pins a snapshot of a listed volume without an expiry. It reports whether the pin was
// missing, and otherwise writes nothing. user names what needs the snapshot, for display.
func (c *Client) EnsurePin(ctx context.Context, volume pack.Volume, n pack.Number, id, user string) (added bool, _ error) {
	source, err := c.OpenListed(ctx, volume)
	if err != nil {
		return false, err
	}
	all, err := source.Catalogue(ctx)
	if err != nil {
		return false, err
	}
	for _, p := range pinsOf(all, n) {
		if p.ID == id {
			return false, nil
		}
	}
	err = source.PinForever(ctx, n, id, user)
	return err == nil, err
}

// OpenListed is like Open for the volume with the given ID. It returns catalogue.ErrNoSnapshot if
// the inventory does not list that volume.
func (c *Client) OpenListed(ctx context.Context, volume pack.Volume) (*catalogue.Client, error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	return c.openMember(ctx, inv, Member{ID: volume})
}
