package catalogue

import (
	"context"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// Move is a change of the one snapshot that a replica pins for its evicted content.
type Move struct {
	Replica  string
	From, To pack.Number // 0: none
	// Members are the volume's replicas, as they are at the call and not earlier. Pins of others are dropped.
	Members func(context.Context) ([]string, error)
}

// MovePin returns bucket.ErrChanged unless the pin is at From or To. It always writes, so after a success no
// earlier move can arrive late.
func (cl *Client) MovePin(ctx context.Context, m Move) error {
	err := cl.edit(ctx, func(c *pack.Catalogue) error {
		if at := c.PinnedBy(m.Replica); at != m.From && at != m.To || c.Numbers == 0 {
			return fmt.Errorf("pin of replica %s: %w", m.Replica, bucket.ErrChanged)
		}
		members, err := m.Members(ctx) // after the catalogue was read: who has a pin there had joined by now
		if err != nil {
			return err
		}
		if !slices.Contains(members, m.Replica) {
			return fmt.Errorf("replica %s is not a member of the volume", m.Replica)
		}
		for i := range c.Snapshots {
			c.Snapshots[i].Pins = slices.DeleteFunc(c.Snapshots[i].Pins, func(p pack.Pin) bool {
				return p.Replica == m.Replica || p.Replica != "" && !slices.Contains(members, p.Replica)
			})
		}
		if m.To == 0 {
			return nil
		}
		s, err := Stored(c, m.To)
		if err == nil {
			s.Pins = append(s.Pins, pack.Pin{ID: m.Replica, Replica: m.Replica, For: c.Volume, Until: pack.Forever})
		}
		return err
	})
	if err != nil || m.To == 0 {
		return err
	}
	return cl.checkManifest(ctx, m.To)
}
