package inventory

import (
	"context"
	"time"

	"github.com/remora-storage/remora/internal/schedule"
	"github.com/remora-storage/remora/tiering/pack"
)

// Series identifies the groups of a schedule that snapshots each workload separately.
type Series struct {
	Name string // Group.Schedule of the groups
	// Beside, if not empty, names a schedule whose groups count toward the retention too, but are not deleted.
	Beside   string
	Schedule *schedule.Schedule
}

// PruneByVolume applies the retention policy of a series to each volume separately, and deletes the
// groups that none of their volumes keeps. Every volume thus keeps its last snapshot, even after the
// volume was deleted. Only affected groups are deleted. It continues after errors.
func (c *Client) PruneByVolume(ctx context.Context, s Series, affected func(Group) bool) (deleted []string, _ error) {
	inv, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	var expired []string
	kept := s.kept(inv.Groups)
	for _, g := range inv.Groups {
		if g.Schedule == s.Name && (g.Deleting || !kept[g.Name] && affected(g)) {
			expired = append(expired, g.Name)
		}
	}
	return c.deleteAll(ctx, expired)
}

// kept returns the names of the groups that some volume keeps. groups must be sorted oldest first.
func (s Series) kept(groups []Group) map[string]bool {
	type history struct {
		names   []string
		times   []time.Time
		highest pack.Number
		last    string // the group with the highest number
	}
	histories := map[pack.Volume]history{}
	for _, g := range groups {
		if g.Deleting || g.Schedule == "" || g.Schedule != s.Name && g.Schedule != s.Beside {
			continue
		}
		for _, m := range g.Members {
			h := histories[m.ID]
			h.names, h.times = append(h.names, g.Name), append(h.times, g.Time)
			if m.Number >= h.highest { // the times may come from the clocks of different nodes
				h.highest, h.last = m.Number, g.Name
			}
			histories[m.ID] = h
		}
	}
	kept := map[string]bool{}
	for _, h := range histories {
		kept[h.last] = true
		for i, keep := range s.Schedule.Kept(h.times) {
			kept[h.names[i]] = kept[h.names[i]] || keep
		}
	}
	return kept
}
