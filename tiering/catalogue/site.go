package catalogue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// A volume with standbys exists in several clusters, and pack.Site names the one that may update its
// catalog. Other clients can only add and remove pins.
//
//	no site    -> active     Confirm, by the volume's owner
//	active     -> released   Release, after a final snapshot
//	any state  -> promoting  Claim, which one of several standbys wins
//	promoting  -> active     Activate, which ends the old history
//	unknown    -> active     Reclaim, by a site that still has the volume

// Errors about sites.
var (
	ErrOtherSite   = errors.New("this site may not change the volume's objects in the bucket")
	ErrSiteUnknown = errors.New("on the site that has the current data, run standby promote --force")
	ErrNoSite      = errors.New("the volume is not fenced, because its pod has not started, lacks spec.standby or has an " +
		"older release; fix: at the active site, finish the upgrade, add spec.standby to the class, and restart the pod")
	ErrNotReleased = errors.New("the volume was not demoted")
	ErrLostRace    = errors.New("another standby was promoted first")
)

// Writer is the identity with which a Client updates a catalog that has a site. The processes that
// serve a volume have a token. A controller has only its cluster, because snapshots outlive volumes.
type Writer struct {
	pack.SiteID
	AnySite bool // an administrator's tool that belongs to no site
}

// Check returns ErrOtherSite unless w may update a catalog with the given site, which may be nil.
func (w Writer) Check(site *pack.Site) error {
	switch {
	case site == nil, w.AnySite, site.Is(w.Token, pack.SiteActive):
		return nil
	case site.State == pack.SiteUnknown:
		return fmt.Errorf("%w: %v; fix: %w", ErrOtherSite, site, ErrSiteUnknown)
	case w.Token == "" && w.Cluster == site.Cluster && site.State != pack.SitePromoting:
		return nil
	}
	return fmt.Errorf("%w: %v; fix: do that at the active site, or see standby status", ErrOtherSite, site)
}

// CheckSite returns ErrOtherSite unless the client may update the catalog.
func (cl *Client) CheckSite(ctx context.Context) error {
	return cl.edit(ctx, func(*pack.Catalogue) error { return errDone })
}

// Confirm returns nil if the client's site was active at some time during the call. It publishes the
// owner's settings, and gives a catalog its first site once the Writer has a cluster.
func (cl *Client) Confirm(ctx context.Context, settings pack.SiteSettings) error {
	id := cl.Writer.SiteID
	return cl.edit(ctx, func(c *pack.Catalogue) error {
		if c.Site != nil {
			id.Cluster = cmp.Or(id.Cluster, c.Site.Cluster)
		}
		switch {
		case c.Site == nil && id.Cluster == "", c.Site != nil && c.Site.SiteID == id && c.Site.SiteSettings == settings:
			return errDone
		case c.Site == nil:
			_, err := cl.Bucket.PutNew(ctx, cl.Volume.SiteMarker(), bucket.Bytes([]byte(cl.Volume)))
			if err != nil && !errors.Is(err, bucket.ErrExists) {
				return err
			}
			c.Site = &pack.Site{State: pack.SiteActive, Since: cl.now()}
		}
		c.Site.SiteID, c.Site.SiteSettings = id, settings
		return nil
	})
}

// editSite is like editUnfenced, for a catalog that must have a site.
func (cl *Client) editSite(ctx context.Context, change func(*pack.Catalogue) error) error {
	return cl.editUnfenced(ctx, func(c *pack.Catalogue) error {
		if c.Site == nil {
			return ErrNoSite
		}
		return change(c)
	})
}

// Release lets a standby take over from the snapshot final, which must contain all writes. If final is 0,
// nothing may have been written since the site's promotion.
func (cl *Client) Release(ctx context.Context, final pack.Number) error {
	return cl.editSite(ctx, func(c *pack.Catalogue) error {
		if c.Site.ReleasedBy(cl.Writer.Token) {
			return errDone
		} else if err := cl.Writer.Check(c.Site); err != nil {
			return err
		}
		c.Site.State, c.Site.Lease = pack.SiteReleased, 0
		return cl.setStart(c, cmp.Or(pack.Start{Number: final}, c.Site.Start))
	})
}

// setStart sets and pins Site.Start.
func (cl *Client) setStart(c *pack.Catalogue, start pack.Start) error {
	if start.Number == 0 {
		return fmt.Errorf("%w: the site has no snapshot to start from", ErrNoSnapshot)
	}
	s, err := Stored(c, start.Number)
	if err != nil {
		return err
	}
	cl.clearStart(c)
	c.Site.Start, s.Pins = start, append(s.Pins, pack.Pin{ID: pack.SitePin, For: c.Volume, Until: pack.Forever})
	return nil
}

func (cl *Client) clearStart(c *pack.Catalogue) {
	if s := c.Find(c.Site.Start.Number); s != nil {
		s.Pins = cl.otherPins(s, pack.SitePin)
	}
	c.Site.Start = pack.Start{}
}

const (
	// epochGap separates the epochs of two sites, because a site that is cut off keeps raising its own.
	epochGap = 1 << 16
	// promotionGrace is how long a promotion is protected from another one, unless it completes sooner.
	promotionGrace = time.Minute
	maxFormerSites = 16
)

// Claim fences the site with the token replaces, and returns the client's own. Unless force is set, that
// site must have released the volume. Claim can return ErrNoSite, ErrNotReleased and ErrLostRace.
func (cl *Client) Claim(ctx context.Context, replaces string, force bool) (site *pack.Site, _ error) {
	err := cl.editSite(ctx, func(c *pack.Catalogue) error {
		site = c.Site
		starting := site.State == pack.SitePromoting || site.State == pack.SiteActive && site.Start.Number != 0
		switch {
		case site.Token == cl.Writer.Token && site.State != pack.SiteReleased:
			return errDone
		case site.Token != replaces,
			starting && site.Cluster != cl.Writer.Cluster && cl.now().Sub(site.Since) < promotionGrace+2*site.Lease:
			return fmt.Errorf("%w: %v", ErrLostRace, site)
		case !force && site.State != pack.SiteReleased:
			return fmt.Errorf("%w: %v", ErrNotReleased, site)
		case c.Newest() == nil:
			return errNone
		}
		site.Epoch = max(site.Epoch, c.Owner.Epoch, c.Shipping.Owner.Epoch) + epochGap
		site.Incarnation = max(site.Incarnation, c.Owner.Incarnation, c.Shipping.Owner.Incarnation) + epochGap
		site.Former = append(site.Former[max(0, len(site.Former)+1-maxFormerSites):],
			pack.FormerSite{Token: site.Token, Released: site.State == pack.SiteReleased, Next: site.Epoch})
		site.SiteID, site.State, site.Since = cl.Writer.SiteID, pack.SitePromoting, cl.now()
		return nil
	})
	return site, err
}

// LogEnd is the point at which a promotion ends the shipped log.
type LogEnd struct {
	Base pack.Number // 0 if the volume has no log
	Log  pack.Log
}

// Activate completes the client's Claim. The volume continues from start, and the log after end is
// abandoned, including the segments that the previous site has yet to upload. It stays restorable
// into a new volume.
func (cl *Client) Activate(ctx context.Context, start pack.Start, end LogEnd) error {
	return cl.editSite(ctx, func(c *pack.Catalogue) error {
		if c.Site.Is(cl.Writer.Token, pack.SiteActive) {
			return errDone
		} else if !c.Site.Is(cl.Writer.Token, pack.SitePromoting) {
			return fmt.Errorf("%w: %v", ErrLostRace, c.Site)
		}
		endChain(c)
		cl.abandon(c, start, end)
		cl.markFormerPins(c)
		c.Site.State, c.Site.Lease = pack.SiteActive, 0
		return cl.setStart(c, start)
	})
}

// abandon ends the log, and retains everything after that point for Shipping.Keep.
func (cl *Client) abandon(c *pack.Catalogue, start pack.Start, end LogEnd) {
	retain := func(s *pack.Snapshot) {
		pin := pack.Pin{ID: pack.LogPin, For: c.Volume, Until: cl.now().Add(c.Shipping.Keep)}
		s.Pins = append(cl.otherPins(s, pack.LogPin), pin)
	}
	c.Site.Abandoned = slices.DeleteFunc(c.Site.Abandoned, func(a pack.AbandonedLog) bool { return c.Find(a.Base) == nil })
	for _, base := range c.Bases() {
		if base.Number < end.Base {
			continue
		}
		retain(base)
		c.Site.Abandoned = append(c.Site.Abandoned, pack.AbandonedLog{Base: base.Number, Log: base.Log})
		if base.Number == end.Base {
			base.Log = end.Log
		} else {
			base.Log = pack.Log{}
		}
	}
	if s := c.Latest(); s != nil && s.Automatic && s.Number > start.Number {
		retain(s)
	}
}

// markFormerPins marks the pins of the volume's replicas. The site that is being promoted has none yet.
func (cl *Client) markFormerPins(c *pack.Catalogue) {
	for _, s := range c.Snapshots {
		for i, p := range s.Pins {
			s.Pins[i].Former = p.Replica != "" || pack.IsOriginPin(p.ID, cl.Volume)
		}
	}
}

// DropFormerPins removes the pins of all sites that were replaced, and returns their number. Any replica
// that such a site still has may lose its cold data.
func (cl *Client) DropFormerPins(ctx context.Context) (dropped int, _ error) {
	err := cl.edit(ctx, func(c *pack.Catalogue) error {
		found := 0
		for i, s := range c.Snapshots {
			c.Snapshots[i].Pins = slices.DeleteFunc(s.Pins, func(p pack.Pin) bool { return p.Former })
			found += len(s.Pins) - len(c.Snapshots[i].Pins)
		}
		if found == 0 {
			return errDone
		}
		dropped = found
		return nil
	})
	return dropped, err
}

// Reclaim makes the client's site the active one of a rebuilt catalog.
func (cl *Client) Reclaim(ctx context.Context) error {
	return cl.editSite(ctx, func(c *pack.Catalogue) error {
		if c.Site.State != pack.SiteUnknown {
			return cmp.Or(cl.Writer.Check(c.Site), errDone)
		}
		c.Site.SiteID, c.Site.State, c.Site.Since = cl.Writer.SiteID, pack.SiteActive, cl.now()
		return nil
	})
}
