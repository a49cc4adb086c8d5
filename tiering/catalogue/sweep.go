package catalogue

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/panics"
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

// sweepBatch is about how many names a sweep handles before it records its progress in the catalog.
const sweepBatch = 4096

// Sweep deletes the garbage whose grace period has passed. If it is interrupted, the next sweep
// continues near that point.
func (cl *Client) Sweep(ctx context.Context, o SweepOptions) (Swept, error) {
	c, err := cl.readExpired(ctx, o)
	if err != nil {
		return Swept{}, err
	}
	s := &sweep{cl: cl, options: o, done: map[pack.Garbage]bool{}}
	for _, g := range c.Garbage {
		if due := g.Since.Add(Grace); cl.now().Before(due) && (g.Deleted || !o.Now) {
			if !g.Deleted && (s.Next.IsZero() || due.Before(s.Next)) {
				s.Next = due
			}
		} else if err := s.delete(ctx, g); err != nil {
			return s.Swept, err
		}
	}
	err = s.record(ctx, pack.Garbage{})
	return s.Swept, err
}

// sweep is the state of one call of Sweep.
type sweep struct {
	Swept
	cl      *Client
	options SweepOptions
	done    map[pack.Garbage]bool // entries that are deleted, but not yet recorded
	names   int64                 // number of names in done
}

// delete deletes the objects of one entry, in batches.
func (s *sweep) delete(ctx context.Context, g pack.Garbage) error {
	for {
		head, rest, more := g.Cut(sweepBatch)
		if err := s.deleteObjects(ctx, head); err != nil {
			return err
		}
		s.done[head] = true
		if s.names += head.Len(); s.names < sweepBatch {
			return nil
		}
		if err := s.record(ctx, g); err != nil || !more {
			return err
		}
		g = rest
	}
}

// A sweep sends one more request at a time for every namesPerRequest names of an entry, up to
// sweepRequests. One by one, the packs of a large volume would delay its next snapshot for hours.
const namesPerRequest, sweepRequests = 128, 16

func (s *sweep) deleteObjects(ctx context.Context, g pack.Garbage) error {
	keys := slices.Collect(g.Keys(s.cl.Volume))
	swept := make([]Swept, min(1+len(keys)/namesPerRequest, sweepRequests))
	work := func(ctx context.Context, worker int) (err error) {
		for i := worker; i < len(keys) && err == nil; i += len(swept) {
			err = s.cl.sweepObject(ctx, keys[i], s.options, &swept[worker])
		}
		return err
	}
	var err error
	if len(swept) == 1 {
		err = work(ctx, 0)
	} else {
		workers, ctx := panics.WithContext(ctx)
		for worker := range swept {
			workers.Go(func() error { return work(ctx, worker) })
		}
		err = workers.Wait()
	}
	for _, part := range swept {
		s.Objects, s.Bytes = s.Objects+part.Objects, s.Bytes+part.Bytes
	}
	return err
}

// record updates the finished entries in the catalog. Of the entry current, only the first batch may be
// finished.
func (s *sweep) record(ctx context.Context, current pack.Garbage) error {
	done := s.done
	s.done, s.names = map[pack.Garbage]bool{}, 0
	if len(done) == 0 || s.options.DryRun {
		return nil
	}
	err := s.cl.edit(ctx, func(c *pack.Catalogue) error {
		if len(c.Garbage) == 0 {
			return errDone
		}
		if head, rest, split := current.Cut(sweepBatch); split {
			if i := slices.Index(c.Garbage, current); i >= 0 {
				c.Garbage = slices.Replace(c.Garbage, i, i+1, head, rest)
			}
		}
		var left []pack.Garbage
		for _, g := range c.Garbage {
			if done[g] && g.Deleted {
				continue
			} else if done[g] {
				g.Deleted, g.Since = true, s.cl.now()
			}
			left = append(left, g)
		}
		c.Garbage = left
		return nil
	})
	if errors.Is(err, bucket.ErrNoRoom) { // the space is freed; the next sweep updates the catalog
		return nil
	}
	return err
}

// readExpired returns the catalog after removing the automatic snapshots whose last pin has
// expired. Every edit removes those snapshots, but the catalog of a deleted volume gets no more
// edits.
func (cl *Client) readExpired(ctx context.Context, o SweepOptions) (*pack.Catalogue, error) {
	c, _, err := cl.read(ctx)
	if err == nil && !o.DryRun {
		err = cl.Writer.Check(c.Site)
	}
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
