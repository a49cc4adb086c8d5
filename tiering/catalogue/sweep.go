package catalogue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// Grace is how long garbage is kept before deletion. It protects readers that have no pin, and is
// also the longest expected delay of a PUT.
const Grace = 24 * time.Hour

// SweepOptions configures Sweep.
type SweepOptions struct {
	Now    bool // delete garbage without waiting for Grace
	DryRun bool // only report what would be deleted
}

// Swept summarizes what a sweep deleted or, in a dry run, would delete.
type Swept struct {
	Objects int
	Bytes   int64
	Next    time.Time // when more garbage is due; zero if there is none
}

// Sweep deletes the garbage whose grace period has passed. If it is interrupted, the next sweep
// finishes the work.
func (cl *Client) Sweep(ctx context.Context, o SweepOptions) (s Swept, err error) {
	c, err := cl.readExpired(ctx, o)
	if err != nil {
		return s, err
	}
	done := map[pack.Garbage]bool{}
	for _, g := range c.Garbage {
		if due := g.Since.Add(Grace); cl.now().Before(due) && (g.Deleted || !o.Now) {
			if !g.Deleted && (s.Next.IsZero() || due.Before(s.Next)) {
				s.Next = due
			}
			continue
		}
		for key := range g.Keys(cl.Volume) {
			if err := cl.sweepObject(ctx, key, o, &s); err != nil {
				return s, err
			}
		}
		done[g] = true
	}
	if len(done) == 0 || o.DryRun {
		return s, nil
	}
	err = cl.edit(ctx, func(c *pack.Catalogue) error {
		var left []pack.Garbage
		for _, g := range c.Garbage {
			if done[g] && g.Deleted {
				continue
			} else if done[g] {
				g.Deleted, g.Since = true, cl.now()
			}
			left = append(left, g)
		}
		if len(c.Garbage) == 0 {
			return errDone
		}
		c.Garbage = left
		return nil
	})
	if errors.Is(err, bucket.ErrNoRoom) { // the space is freed; the next sweep updates the catalog
		return s, nil
	}
	return s, err
}

// readExpired returns the catalog after removing the automatic snapshots whose last pin has
// expired. Every edit removes those snapshots, but the catalog of a deleted volume gets no more
// edits.
func (cl *Client) readExpired(ctx context.Context, o SweepOptions) (*pack.Catalogue, error) {
	c, _, err := cl.read(ctx)
	if err != nil || !slices.ContainsFunc(c.Snapshots, func(s pack.Snapshot) bool { return cl.expired(c, s) }) {
		return c, err
	}
	if o.DryRun {
		segments := c.HeldSegments()
		cl.removeAutomatic(c)
		cl.condemn(c)
		cl.condemnSegments(c, segments)
		return c, nil
	}
	if err := cl.edit(ctx, func(*pack.Catalogue) error { return nil }); errors.Is(err, bucket.ErrNoRoom) {
		return c, nil
	} else if err != nil {
		return nil, err
	}
	c, _, err = cl.read(ctx)
	return c, err
}

// sweepObject deletes an object if it exists. It checks first because, in a versioned bucket,
// deleting a missing object would create a delete marker.
func (cl *Client) sweepObject(ctx context.Context, key string, o SweepOptions, s *Swept) error {
	info, err := cl.Bucket.Head(ctx, key)
	if errors.Is(err, bucket.ErrNotFound) {
		return nil
	}
	if err == nil && !o.DryRun {
		err = cl.Bucket.Delete(ctx, key)
	}
	if err == nil {
		s.Objects++
		s.Bytes += info.Size
	}
	return err
}
