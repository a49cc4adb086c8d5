package catalogue

import (
	"context"
	"errors"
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
	// Members returns the IDs of the volume's current replicas, and the pins of all other replicas
	// are removed. A stale list loses data, so a caller without an authoritative list must leave
	// Members nil. MovePin then changes only the pin of Replica; see DropReplicaPins.
	Members func(context.Context) ([]string, error)
}

// MovePin moves a replica's pin. It returns bucket.ErrChanged unless the pin is at m.From or m.To.
// It always writes the catalog, so after it succeeds no delayed earlier move can take effect.
func (cl *Client) MovePin(ctx context.Context, m Move) error {
	err := cl.edit(ctx, func(c *pack.Catalogue) error {
		if at := c.PinnedBy(m.Replica); at != m.From && at != m.To || c.Numbers == 0 {
			return fmt.Errorf("pin of replica %s: %w", m.Replica, bucket.ErrChanged)
		}
		if err := m.dropRemoved(ctx, c); err != nil {
			return err
		}
		dropPins(c, func(p pack.Pin) bool { return p.Replica == m.Replica })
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

// dropRemoved removes the pins of the replicas that m.Members does not list. The members are listed
// after c was read, so every replica with a pin in c has already joined.
func (m *Move) dropRemoved(ctx context.Context, c *pack.Catalogue) error {
	if m.Members == nil {
		return nil
	}
	members, err := m.Members(ctx)
	if err != nil {
		return err
	}
	if !slices.Contains(members, m.Replica) {
		return fmt.Errorf("replica %s is not a member of the volume", m.Replica)
	}
	dropPins(c, func(p pack.Pin) bool { return !p.Former && !slices.Contains(members, p.Replica) })
	return nil
}

// DropReplicaPins removes the pins of replicas whose data will never be used again. It writes
// nothing if they have no pins, or if the catalog does not exist.
//
// A removed replica that is still running pins a snapshot again. That endangers no data, but the
// snapshot is never deleted unless DropReplicaPins is also called after the replica has stopped.
func (cl *Client) DropReplicaPins(ctx context.Context, replicas []string) error {
	err := cl.editUnfenced(ctx, func(c *pack.Catalogue) error {
		if !dropPins(c, func(p pack.Pin) bool { return slices.Contains(replicas, p.Replica) }) {
			return errDone
		}
		return nil
	})
	if errors.Is(err, missingError{}) { // a rebuilt catalog has no replica pins
		return nil
	}
	return err
}

// dropPins removes the pins of the replicas that match, and reports whether there were any.
func dropPins(c *pack.Catalogue, match func(pack.Pin) bool) (dropped bool) {
	for i := range c.Snapshots {
		s := &c.Snapshots[i]
		before := len(s.Pins)
		s.Pins = slices.DeleteFunc(s.Pins, func(p pack.Pin) bool { return p.Replica != "" && match(p) })
		dropped = dropped || len(s.Pins) < before
	}
	return dropped
}
