package inventory

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// Pruning is the set of groups that clients are pruning. Without it, each would repeat the deletions of all
// others, because they look like interrupted ones. Its zero value is empty.
type Pruning struct{ groups sync.Map }

// reserve adds groups to the set, and returns those that were not in it.
func (p *Pruning) reserve(tenant string, groups []string) (reserved []string, release func()) {
	if p == nil {
		return groups, func() {}
	}
	for _, name := range groups {
		if _, taken := p.groups.LoadOrStore([2]string{tenant, name}, nil); !taken {
			reserved = append(reserved, name)
		}
	}
	return reserved, func() {
		for _, name := range reserved {
			p.groups.Delete([2]string{tenant, name})
		}
	}
}

// Prune deletes the groups of a schedule that its retention policy does not keep, and continues
// after errors. It neither counts nor deletes a group that local does not own. It also keeps the last
// group that contains each local volume, because a volume without a pod is not included in newer groups.
func (c *Client) Prune(ctx context.Context, name string, s *schedule.Schedule, local Local,
) (deleted []string, failed error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	var names, expired []string
	var times []time.Time
	lastWith, highest := map[pack.Volume]int{}, map[pack.Volume]pack.Number{}
	for _, g := range inv.Groups {
		if g.Deleting {
			expired = append(expired, g.Name)
		} else if g.Schedule == name && local.Owns(g) {
			for _, m := range g.Members {
				if m.Number >= highest[m.ID] { // the times may come from the clocks of different nodes
					lastWith[m.ID], highest[m.ID] = len(names), m.Number
				}
			}
			names, times = append(names, g.Name), append(times, g.Time)
		}
	}
	kept := s.Kept(times)
	for id, i := range lastWith {
		_, exists := local[id]
		kept[i] = kept[i] || exists
	}
	for i, name := range names {
		if !kept[i] {
			expired = append(expired, name)
		}
	}
	return c.deleteAll(ctx, expired)
}

// deleteAll deletes the named groups, and continues after errors. It skips a group that is in use,
// or that another client is pruning.
func (c *Client) deleteAll(ctx context.Context, names []string) (deleted []string, _ error) {
	names, release := c.Pruning.reserve(c.Tenant, names)
	defer release()
	var errs failures
	for _, name := range names {
		switch _, err := c.deleteListed(ctx, name); {
		case err == nil:
			deleted = append(deleted, name)
		case errors.Is(err, catalogue.ErrNoSnapshot), errors.Is(err, ErrInUse):
		case Managed(name) && errors.Is(err, catalogue.ErrPinned):
		default:
			errs.add(err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return deleted, errs.err()
}
