package catalogue

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/remora-storage/remora/tiering/pack"
)

// ErrChainEnded: the catalogue has a newer chain of segments, or has let go of this one's.
var ErrChainEnded = errors.New("the catalogue no longer retains this part of the shipped log")

// UnknownChain is pack.Shipping.Chain in a rebuilt catalogue, until the shipper reserves more names.
const UnknownChain = math.MaxUint32

// Reservation is of names for segments of the log.
type Reservation struct {
	Name      string // of the volume, for people
	Owner     pack.Owner
	Admit     func(last pack.Owner) error // see Request
	Chain     uint32                      // its segments from here on and below Next are stored
	Next, End uint32                      // the names
	Keep      time.Duration               // see pack.Shipping
}

// ReserveSegments lets an owner put more segments. If they begin a chain, the one before ends.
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

// Rebase makes a snapshot the base of the newest chain, from the segment on that has its last record. The
// End of the log is not looked at. Earlier bases stay for the chain's Keep.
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
		case old != nil && old.Log.First == log.First: // it has no moment that the new one has not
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

// retireBases lets the pins of all bases run out: the bucket has a newer state.
func (cl *Client) retireBases(c *pack.Catalogue) {
	for _, s := range c.Snapshots {
		for i, p := range s.Pins {
			if p.ID == pack.LogPin && p.Until.Equal(pack.Forever) {
				s.Pins[i].Until = cl.now().Add(c.Shipping.Keep)
			}
		}
	}
}

// endChain lets go of what the newest chain holds for a base to come.
func endChain(c *pack.Catalogue) { c.Shipping.Held.First = c.Shipping.Held.End }

// condemnSegments makes garbage of those that were held before a change, and are not now.
func (cl *Client) condemnSegments(c *pack.Catalogue, before []pack.Segments) {
	spared := c.HeldSegments()
	for _, held := range before {
		for _, s := range held.Without(spared) {
			c.Garbage, spared = append(c.Garbage, pack.Garbage{Segments: s, Since: cl.now()}), append(spared, s)
		}
	}
}
