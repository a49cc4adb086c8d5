package scrub

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
)

// minRequestBytes is what each request costs of the budget at least, which limits the rate of requests.
const minRequestBytes = 64 << 10

// judge is like examine, but returns an error only if the whole bucket fails. Any other failure makes the
// pack a suspect, and eventually lost.
func (s *Scrubber) judge(ctx context.Context, c *pack.Catalogue, id pack.ID) (cause, _ error) {
	cause, err := s.examine(ctx, c, id)
	if err != nil {
		if errors.Is(err, readbudget.ErrExhausted) || ctx.Err() != nil || s.checkBucket(ctx) != nil {
			return nil, err
		} else if !s.suspects.fail(id) {
			s.cfg.Logger.Warn("bucket scrub failed to read a pack, continuing with the next", "pack", id.String(), "err", err)
			return nil, nil
		}
		cause = err
	}
	s.suspects.settle(id)
	return cause, nil
}

// examine returns why a pack is lost, or nil if it is intact or no longer needed.
func (s *Scrubber) examine(ctx context.Context, c *pack.Catalogue, id pack.ID) (cause, err error) {
	for range 2 { // the first read may have been corrupted in transit
		if cause = s.verify(ctx, id); !isLoss(cause) {
			return nil, cause
		}
	}
	// A catalog may hold names that were never used. A snapshot may also have been deleted since the
	// catalog was read, and then its manifest was deleted first.
	for _, n := range slices.Backward(catalogue.Holders(c, id)) {
		if listed, err := s.lists(ctx, n, id); err != nil {
			return nil, err
		} else if listed {
			return cause, nil
		}
	}
	return nil, nil
}

// isLoss reports whether err is evidence that a stored object is missing or corrupt. Packs have only one
// format version, so a higher one is corruption, too.
func isLoss(err error) bool {
	return restore.IsDamage(err) && !bucket.Temporary(err) || errors.Is(err, pack.ErrNewer)
}

// verify downloads and decrypts a pack.
func (s *Scrubber) verify(ctx context.Context, id pack.ID) error {
	cl := s.cfg.Catalogue
	key, info := cl.Volume.Pack(id), pack.Info{ID: id, Head: make([]byte, pack.HeadSize)}
	read := func(p []byte, offset int64) error {
		if err := s.spend(ctx, int64(len(p))); err != nil {
			return err
		}
		n, object, err := cl.Bucket.Get(ctx, key, p, offset)
		info.Size = object.Size
		s.verified.Add(int64(n))
		return err
	}
	if err := read(info.Head, 0); err != nil {
		return err
	}
	r, err := pack.NewReader(key, cl.Keys, info.Head)
	if err != nil {
		return err
	}
	index, err := cl.Index(ctx, info)
	if err != nil {
		return err
	}
	return r.Verify(index, read)
}

// spend waits until the budget allows a read of n bytes.
func (s *Scrubber) spend(ctx context.Context, n int64) error {
	s.cfg.Pace(ctx, n)
	if rate := s.cfg.Budget().Rate; rate > 0 {
		backoff.Sleep(ctx, time.Duration(max(n, minRequestBytes))*time.Second/time.Duration(rate))
	}
	return ctx.Err()
}

// listing has the packs of the manifest that was read last.
type listing struct {
	number pack.Number
	packs  []pack.ID // sorted
}

// mayList is like lists for a pack that is lost. A manifest that is unreadable, while the bucket is not, may
// have its list in that pack.
func (s *Scrubber) mayList(ctx context.Context, n pack.Number, id pack.ID) (bool, error) {
	listed, err := s.lists(ctx, n, id)
	if err != nil && !errors.Is(err, readbudget.ErrExhausted) && ctx.Err() == nil && s.checkBucket(ctx) == nil {
		return true, nil
	}
	return listed, err
}

// lists reports whether the manifest of snapshot n lists a pack. A corrupt manifest counts as listing it,
// because its list of packs may be in that pack.
func (s *Scrubber) lists(ctx context.Context, n pack.Number, id pack.ID) (bool, error) {
	if s.listed.number != n {
		m, err := s.cfg.Catalogue.Manifest(ctx, n)
		if errors.Is(err, bucket.ErrNotFound) {
			return false, nil
		} else if restore.IsDamage(err) && !bucket.Temporary(err) {
			return true, nil
		} else if err != nil {
			return false, err
		}
		s.listed = listing{number: n}
		for _, p := range m.Packs {
			s.listed.packs = append(s.listed.packs, p.ID)
		}
		slices.SortFunc(s.listed.packs, pack.ID.Compare)
	}
	return id.In(s.listed.packs), nil
}
