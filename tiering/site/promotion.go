// Package site moves a volume between the clusters that share its bucket, and stops the owner at a site
// that was replaced. The controller and dev mode use it. Package catalogue stores which site is active.
//
// A promotion takes these steps, and can be repeated after a crash:
//
//  1. The caller durably chooses a new token.
//  2. The token is written to the catalog. The previous site can then no longer update it.
//  3. If the previous owner has a lease, the promotion waits until that has expired.
//  4. One update chooses the state to continue from, pins it, and ends the old log there.
//  5. The caller restores that state, with epochs above those of pack.Site.
package site

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// Promotion is one attempt to make a site the active one.
type Promotion struct {
	Replaces string        // the token that the user has seen
	Force    bool          // take over a volume that was not released
	At       time.Time     // the point in time to continue from; zero means the newest state
	Lease    time.Duration // assumed if the lease was lost with the catalog

	claimed time.Time // when this process first saw its token
}

// Step advances the promotion of the site in source.Writer. It returns that site once it is active, and
// otherwise how long to wait for the previous owner's lease.
func (p *Promotion) Step(ctx context.Context, source *catalogue.Client) (active *pack.Site, wait time.Duration, _ error) {
	site, err := source.Claim(ctx, p.Replaces, p.Force)
	if err != nil {
		return nil, 0, err
	} else if site.State == pack.SiteActive {
		return site, 0, nil
	}
	lease := site.Lease
	if p.claimed = cmp.Or(p.claimed, time.Now()); p.Replaces == "" {
		lease = max(lease, p.Lease)
	}
	// The extra quarter allows for clocks that run at different rates.
	if wait = lease + lease/4 - time.Since(p.claimed); wait > 0 {
		return nil, wait, nil
	}
	start, end, err := restore.ChooseStart(ctx, source, p.At)
	if err == nil {
		err = source.Activate(ctx, start, end)
	}
	if err != nil {
		return nil, 0, err
	}
	return site, 0, nil
}

// Refused reports whether an error of Step is final, and the site does not have the volume.
func Refused(err error) bool {
	return errors.Is(err, catalogue.ErrLostRace) || errors.Is(err, catalogue.ErrNotReleased) || errors.Is(err, catalogue.ErrNoSite)
}

// Start returns the state that the site in source.Writer must restore after its promotion.
func Start(ctx context.Context, source *catalogue.Client) (*restore.Snapshot, error) {
	var s *restore.Snapshot
	c, err := source.Catalogue(ctx)
	if err == nil {
		err = source.Writer.Check(c.Site)
	}
	if err == nil && (c.Site == nil || c.Site.Start.Number == 0) {
		err = errors.New("the catalog has no unfinished promotion; fix: promote the volume again, with --force")
	}
	if err == nil {
		s, err = restore.Trailing(ctx, source, c, 0)
	}
	return s, err
}
