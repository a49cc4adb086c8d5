package catalogue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/panics"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	// Lease is how long a pin lasts without renewal, so that a killed restore does not block
	// deletion forever.
	Lease = time.Hour
	// renewEvery is short enough to tolerate two clocks that are each 20 minutes off in opposite
	// directions.
	renewEvery = 5 * time.Minute
)

// Pin protects a stored snapshot from deletion for the duration of Lease, or returns ErrNoSnapshot.
// Calling it again with the same id renews the pin. volume names the volume being restored, for
// display.
func (cl *Client) Pin(ctx context.Context, n pack.Number, id, volume string) error {
	return cl.pin(ctx, n, pack.Pin{ID: id, For: volume, Until: cl.now().Add(Lease)})
}

// PinForever is like Pin, but the pin lasts until Unpin. It is for volumes whose data exists only
// in the snapshot.
func (cl *Client) PinForever(ctx context.Context, n pack.Number, id, volume string) error {
	return cl.pin(ctx, n, pack.Pin{ID: id, For: volume, Until: pack.Forever})
}

// RevertPin is the ID of the pin that PinForRevert adds.
const RevertPin = "revert"

// revertLease outlasts a long outage of the controller or the bucket.
const revertLease = 7 * 24 * time.Hour

// PinForRevert is like Pin, for the target of a revert.
func (cl *Client) PinForRevert(ctx context.Context, n pack.Number, volume string) error {
	return cl.pin(ctx, n, pack.Pin{ID: RevertPin, For: volume, Until: cl.now().Add(revertLease)})
}

func (cl *Client) pin(ctx context.Context, n pack.Number, p pack.Pin) error {
	renews := false
	err := cl.editUnfenced(ctx, func(c *pack.Catalogue) error {
		s, err := Stored(c, n)
		if err == nil {
			others := cl.otherPins(s, p.ID)
			n, renews = s.Number, len(others) < len(s.PinsAt(cl.now()))
			s.Pins = append(others, p)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err = cl.checkManifest(ctx, n); errors.Is(err, ErrNoSnapshot) && !renews {
		err = errors.Join(err, cl.Unpin(ctx, n, p.ID))
	}
	return err
}

// checkManifest verifies that a newly pinned snapshot still has its manifest. A deletion from a
// full bucket is visible only as a missing manifest.
func (cl *Client) checkManifest(ctx context.Context, n pack.Number) error {
	ok, err := cl.exists(ctx, cl.Volume.Manifest(n))
	if err == nil && !ok {
		return fmt.Errorf("%w: its manifest %s does not exist", ErrNoSnapshot, cl.Volume.Manifest(n))
	}
	return err
}

// Unpin removes a pin if it exists.
func (cl *Client) Unpin(ctx context.Context, n pack.Number, id string) error {
	return cl.UnpinMatching(ctx, n, func(other string) bool { return other == id })
}

// UnpinMatching removes the pins of a snapshot whose IDs match.
func (cl *Client) UnpinMatching(ctx context.Context, n pack.Number, matches func(id string) bool) error {
	return cl.editUnfenced(ctx, func(c *pack.Catalogue) error {
		s := c.Find(n)
		if s == nil {
			return errDone
		}
		foreign := cl.Writer.Check(c.Site)
		if foreign != nil && !slices.ContainsFunc(s.Pins, func(p pack.Pin) bool { return matches(p.ID) }) {
			return errDone
		} else if foreign != nil && matches(GroupPin+s.Name) {
			return foreign
		}
		s.Pins = slices.DeleteFunc(s.PinsAt(cl.now()), func(p pack.Pin) bool { return matches(p.ID) })
		return nil
	})
}

func (cl *Client) otherPins(s *pack.Snapshot, id string) []pack.Pin {
	return slices.DeleteFunc(s.PinsAt(cl.now()), func(p pack.Pin) bool { return p.ID == id })
}

// Hold pins a snapshot and renews the pin until release is called. release also works after ctx is
// canceled.
func (cl *Client) Hold(ctx context.Context, n pack.Number, volume string) (release func(), err error) {
	id := rand.Text()
	if err := cl.Pin(ctx, n, id, volume); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	var renewing panics.Group
	renewing.Go(func() error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(renewEvery):
				// A failure can be ignored: the lease allows several more attempts, and Grace
				// follows it.
				_ = cl.Pin(ctx, n, id, volume)
			}
		}
	})
	return func() {
		stop()
		_ = renewing.Wait() // it never fails
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		_ = cl.Unpin(ctx, n, id) // on failure, the pin expires by itself
	}, nil
}
