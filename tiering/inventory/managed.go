package inventory

import (
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// A managed group belongs to a VolumeSnapshot, a VolumeGroupSnapshot or a clone, so retention neither
// counts nor deletes it. Its name is one of these prefixes, followed by the UID of its owner.
const (
	ContentPrefix      = "snapcontent-"      // the data of a VolumeSnapshot
	GroupContentPrefix = "groupsnapcontent-" // the data of a VolumeGroupSnapshot
	ClonePrefix        = "clone-"            // the temporary snapshot of a cloned claim
	CopyPrefix         = "copy-"             // a snapshot that was copied from another namespace or bucket
)

var managedName = regexp.MustCompile(`^(` + ContentPrefix + `|` + GroupContentPrefix + `|` + ClonePrefix + `|` + CopyPrefix +
	`)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// Managed reports whether name is that of a managed group.
func Managed(name string) bool { return managedName.MatchString(name) }

// Retire deletes the named groups if they exist, and continues all earlier deletions. A group that a
// volume still reads is not an error: it stays marked as Deleting until a later call. Retire can return
// ErrInUse.
func (c *Client) Retire(ctx context.Context, names ...string) error {
	inv, err := c.Read(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if inv.Group(name) == nil {
			continue
		}
		if err := c.Delete(ctx, name); err != nil && !errors.Is(err, catalogue.ErrPinned) && !errors.Is(err, catalogue.ErrNoSnapshot) {
			return err
		}
	}
	for _, g := range inv.Groups {
		if g.Deleting {
			_ = c.Delete(ctx, g.Name) // an unrelated group must not block the caller
		}
	}
	return nil
}

// DeleteUnpinned deletes all snapshots of a copy that nothing pins, including unfinished ones. It
// does nothing if the volume is not listed.
func (c *Client) DeleteUnpinned(ctx context.Context, id pack.Volume) error {
	inv, err := c.Read(ctx)
	if err != nil || inv.Volume(id) == nil || c.isMissing(ctx, id.Catalogue()) {
		return err
	}
	source, err := c.Open(ctx, *inv.Volume(id))
	if err != nil {
		return err
	}
	if err := unpinUnlisted(ctx, source, inv.Group(string(id))); err != nil {
		return err
	}
	return c.deleteMatching(ctx, source, *inv.Volume(id), func(pack.Snapshot) bool { return true })
}

// unpinUnlisted drops the pins that an interrupted Add has left on a copy. listed is the copy's group,
// which has the name of its volume, or nil.
func unpinUnlisted(ctx context.Context, source *catalogue.Client, listed *Group) error {
	all, err := source.Catalogue(ctx)
	if err != nil {
		return err
	}
	pin := catalogue.GroupPin + string(source.Volume)
	for _, s := range all.Snapshots {
		inGroup := listed != nil && slices.ContainsFunc(listed.Members, func(m Member) bool { return m.Number == s.Number })
		if !inGroup && slices.ContainsFunc(s.Pins, func(p pack.Pin) bool { return p.ID == pin }) {
			err = errors.Join(err, source.Unpin(ctx, s.Number, pin))
		}
	}
	return err
}
