package inventory

import (
	"cmp"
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

// Find looks up a snapshot by volume name or volume ID. Several volumes may have had the same name
// over time. which is a group name, a snapshot name or a snapshot number. more lists additional
// volumes that the inventory may not contain.
func (c *Client) Find(ctx context.Context, name, which string, more ...Volume,
) (source *catalogue.Client, n pack.Number, _ error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, 0, err
	}
	if g := inv.Group(which); g != nil {
		return c.findMember(ctx, inv, g, name)
	}
	volumes, err := c.namesakes(ctx, inv, name, more)
	if err != nil {
		return nil, 0, err
	}
	var choices []string
	for _, v := range volumes.Open {
		for _, s := range slices.Backward(v.Catalogue.Snapshots) {
			if s.Phase == pack.Stored && (which == s.Name || which == s.Number.String()) {
				source, n = v.Source, s.Number
				choices = append(choices, fmt.Sprintf("%s@%d of %s", source.Volume, n, s.Time.UTC().Format(time.RFC3339)))
				break
			}
		}
	}
	switch {
	case volumes.Locked != nil && len(choices) == 0:
		return nil, 0, volumes.Locked
	case volumes.Locked != nil:
		return nil, 0, fmt.Errorf("specify %s; or, if you mean another volume named %s: %w",
			strings.Join(choices, ", or "), name, volumes.Locked)
	case len(choices) == 0:
		return nil, 0, inv.noSnapshot(c.Tenant, name+"@"+which)
	case len(choices) == 1:
		return source, n, nil
	}
	return nil, 0, fmt.Errorf("%d volumes were named %s and have a matching snapshot; specify %s",
		len(choices), name, strings.Join(choices, ", or "))
}

// FindGroup is like Find but accepts only a group name. It never returns a snapshot left behind by
// a failed group.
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
	return nil, 0, fmt.Errorf("%w: group %s contains %s, but no volume %s", catalogue.ErrNoSnapshot, g.Name,
		strings.Join(names, ", "), name)
}

// Namesake is one of the volumes that have had a given name. It has at least one stored snapshot.
type Namesake struct {
	Source    *catalogue.Client
	Catalogue *pack.Catalogue
}

// Namesakes is the set of volumes that have had a given name.
type Namesakes struct {
	Open []Namesake
	// Locked, if not nil, is the error for another such volume whose key is unavailable, for
	// example because the recovery key has been removed.
	Locked error
}

// Namesakes returns the volumes that have had the given name. If none can be opened, it returns the
// reason why one is locked, or catalogue.ErrNoSnapshot. name and more are as for Find.
func (c *Client) Namesakes(ctx context.Context, name string, more ...Volume) (Namesakes, error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return Namesakes{}, err
	}
	all, err := c.namesakes(ctx, inv, name, more)
	if len(all.Open) == 0 {
		err = cmp.Or(err, all.Locked, inv.noSnapshot(c.Tenant, name))
	}
	return all, err
}

func (c *Client) namesakes(ctx context.Context, inv *Inventory, name string, more []Volume,
) (all Namesakes, err error) {
	for _, v := range more {
		if inv.Volume(v.ID) == nil {
			inv.Volumes = append(inv.Volumes, v)
		}
	}
	for _, v := range inv.Volumes {
		if v.Name != name && string(v.ID) != name {
			continue
		}
		if v.KeyID != "" && c.isMissing(ctx, v.ID.Catalogue()) && c.isMissing(ctx, pack.PointerKeyOf(v.KeyID)) {
			continue // the volume never had a snapshot, so its key is not needed
		}
		var n Namesake
		if n.Source, err = c.Open(ctx, v); errors.As(err, new(noKeyError)) {
			all.Locked = err
			continue
		} else if err != nil {
			return all, err
		}
		if n.Catalogue, err = n.Source.Catalogue(ctx); errors.Is(err, catalogue.ErrNoSnapshot) {
			continue
		} else if err != nil {
			return all, err
		}
		if n.Catalogue.Newest() != nil {
			all.Open = append(all.Open, n)
		}
	}
	return all, nil
}

// isMissing reports whether an object is known not to exist.
func (c *Client) isMissing(ctx context.Context, key string) bool {
	_, err := c.Bucket.Head(ctx, key)
	return errors.Is(err, bucket.ErrNotFound)
}

func (inv *Inventory) noSnapshot(tenant, what string) error {
	var names []string
	for _, g := range slices.Backward(inv.Groups) {
		if !g.Deleting && len(names) < 5 {
			names = append(names, "@"+g.Name)
		}
	}
	hint := "a snapshot can only be restored in its own namespace"
	if g := inv.Group(what); g != nil && !g.Deleting { // the user gave a group name in place of a volume name
		hint = "for the snapshot group of that name, specify @" + what
	} else if len(names) > 0 {
		hint = "its newest groups are " + strings.Join(names, ", ")
	} else if inv.Nonce == "" {
		hint += "; if the namespace had snapshots, check the bucket URL, or rebuild inventory/" + tenant +
			" with remora bucket repair"
	}
	return fmt.Errorf("%w: namespace %s has no %s in this bucket; %s", catalogue.ErrNoSnapshot, tenant, what, hint)
}
