package catalogue

import (
	"context"
	"fmt"
	"slices"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// Move is a request to move the single pin that protects a replica's evicted blocks to another
// snapshot.
type Move struct {
	Replica  string
	From, To pack.Number // 0 means no pin
	// Members returns the IDs of the volume's current replicas, and must not return a cached list.
	// The pins of all other replicas are removed.
	Members func(context.Context) ([]string, error)
}

// MovePin moves a replica's pin. It returns bucket.ErrChanged unless the pin is at m.From or m.To.
// It always writes the catalog, so after it succeeds no delayed earlier move can take effect.
func (cl *Client) MovePin(ctx context.Context, m Move) error {
	err := cl.edit(ctx, func(c *pack.Catalogue) error {
		if at := c.PinnedBy(m.Replica); at != m.From && at != m.To || c.Numbers == 0 {
			return fmt.Errorf("pin of replica %s: %w", m.Replica, bucket.ErrChanged)
		}
		// List the members after reading the catalog, so that every replica with a pin has already
		// joined.
		members, err := m.Members(ctx)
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
