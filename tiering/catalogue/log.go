package catalogue

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/remora-storage/remora/tiering/pack"
)

// ErrChainEnded means that the catalog has a newer chain of log segments, or has released the
// segments of this chain.
var ErrChainEnded = errors.New("the catalogue no longer retains this part of the shipped log")

// UnknownChain is the value of pack.Shipping.Chain in a rebuilt catalog, until the log shipper
// reserves more names.
const UnknownChain = math.MaxUint32

// Reservation is a request to reserve names for log segments.
type Reservation struct {
	Name      string // volume name, for display
	Owner     pack.Owner
	Admit     func(last pack.Owner) error // see Request.Admit
	Chain     uint32                      // first segment of the chain; [Chain, Next) are stored
	Next, End uint32                      // range of segment numbers to reserve
	Keep      time.Duration               // retention of old bases; see pack.Shipping.Keep
}

// ReserveSegments reserves names so that an owner may upload more log segments. If the reservation
// starts a new chain, the previous chain ends.
func (cl *Client) ReserveSegments(ctx context.Context, r Reservation) error {
	return cl.edit(ctx, func(c *pack.Catalogue) error {
		now := &c.Shipping
		for _, last := range []pack.Owner{c.Owner, now.Owner} {
			if err := r.Admit(last); err != nil {
				return err
			}
		}
		if now.Owner.Equal(r.Owner) && now.Chain == UnknownChain && r.Chain <= now.Held.First {
			now.Chain, now.Keep = r.Chain, r.Keep
		}
		if now.Owner.Equal(r.Owner) && now.Chain == r.Chain {
			base := c.Base()
			if now.Held.End = max(now.Held.End, r.End); base != nil {
				base.Log.End, base.Log.Stored = now.Held.End, max(base.Log.Stored, r.Next)
			}
			return nil
		}
		if now.Held.Epoch == r.Owner.Epoch && now.Held.End > r.Next {
			return ErrChainEnded
		}
		c.Volume, *now = r.Name, pack.Shipping{Owner: r.Owner, Chain: r.Chain, Keep: r.Keep,
			Held: pack.Segments{Epoch: r.Owner.Epoch, First: r.Next, End: r.End}}
		return nil
	})
}

// Rebase makes snapshot n the base of the newest chain. log.First is the segment that contains the
// snapshot's last record; log.End is ignored. Earlier bases are retained for the chain's Keep
// duration.
func (cl *Client) Rebase(ctx context.Context, n pack.Number, log pack.Log) error {
	return cl.edit(ctx, func(c *pack.Catalogue) error {
		held, old := &c.Shipping.Held, c.Base()
		s, err := Stored(c, n)
		switch {
		case err != nil:
			return err
		case held.Epoch != log.Epoch || log.First < held.First || log.Stored > held.End:
			return ErrChainEnded
		case s == old:
			return errDone
		case s.Log != pack.Log{}:
			return ErrChainEnded
		case old != nil && old.Log.First == log.First: // the new base covers all times that the old one does
			old.Log, old.Pins = pack.Log{}, cl.otherPins(old, pack.LogPin)
		case old != nil:
			old.Log.End, old.Log.Stored = log.First+1, log.First+1
		}
		cl.retireBases(c)
		held.First, log.End = log.First, held.End
		s.Log, s.Pins = log, append(s.Pins, pack.Pin{ID: pack.LogPin, For: c.Volume, Until: pack.Forever})
		return nil
	})
}

// retireBases sets an expiry time on the log pins of all base snapshots, because the bucket now has
// a newer state.
func (cl *Client) retireBases(c *pack.Catalogue) {
	for _, s := range c.Snapshots {
		for i, p := range s.Pins {
			if p.ID == pack.LogPin && p.Until.Equal(pack.Forever) {
				s.Pins[i].Until = cl.now().Add(c.Shipping.Keep)
			}
		}
	}
}

// endChain releases the segments that the newest chain holds for a future base snapshot.
func endChain(c *pack.Catalogue) { c.Shipping.Held.First = c.Shipping.Held.End }

// condemnSegments marks as garbage the segments that were held before an update and are no longer
// held.
func (cl *Client) condemnSegments(c *pack.Catalogue, before []pack.Segments) {
	for _, s := range pack.NewSegmentSet(before).Without(pack.NewSegmentSet(c.HeldSegments())) {
		c.Garbage = append(c.Garbage, pack.Garbage{Segments: s, Since: cl.now()})
	}
}
