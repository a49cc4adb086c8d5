package catalogue

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/pack"
)

// Holders returns the stored snapshots that hold a pack, oldest first.
func Holders(c *pack.Catalogue, id pack.ID) (holders []pack.Number) {
	for _, s := range c.Snapshots {
		if s.Phase == pack.Stored && c.Holds(s.Number, id) {
			holders = append(holders, s.Number)
		}
	}
	return holders
}

// UpdateScrub applies change to the state of the scrub, and returns the resulting catalog. It also
// forgets the lost packs that no stored snapshot holds. change may be called more than once.
func (cl *Client) UpdateScrub(ctx context.Context, change func(*pack.Scrub)) (after *pack.Catalogue, err error) {
	err = cl.edit(ctx, func(c *pack.Catalogue) error {
		if after = c; c.Newest() == nil { // also keeps the catalog of a deleted volume from coming back
			return errDone
		}
		before := c.Scrub
		c.Scrub.Lost = slices.Clone(before.Lost)
		change(&c.Scrub)
		slices.SortFunc(c.Scrub.Lost, pack.ID.Compare)
		c.Scrub.Lost = slices.DeleteFunc(slices.Compact(c.Scrub.Lost), func(id pack.ID) bool { return Holders(c, id) == nil })
		if len(c.Scrub.Lost) == 0 {
			c.Scrub.Lost, c.Scrub.RepairFailed = nil, time.Time{}
		}
		if reflect.DeepEqual(before, c.Scrub) {
			return errDone
		}
		return nil
	})
	return after, err
}

// PauseRepair records that an upload could not replace the lost packs. See pack.RepairPause.
func (cl *Client) PauseRepair(ctx context.Context) error {
	_, err := cl.UpdateScrub(ctx, func(s *pack.Scrub) {
		if len(s.Avoided(cl.now())) > 0 {
			s.RepairFailed = cl.now()
		}
	})
	return err
}
