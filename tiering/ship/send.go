package ship

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/upload"
)

const (
	// baseBytes is the amount of data written after a base snapshot that triggers a new base. If
	// the base is larger, its size is the threshold.
	baseBytes = 4 << 30
	// checkEvery is how often the catalog is checked for a force-deleted base snapshot.
	checkEvery = time.Minute
)

// sender is the state of the chain that is being uploaded.
type sender struct {
	chain    uint32
	reserved uint32        // segment numbers below this one are reserved
	base     pack.Snapshot // zero until the chain has a base
	content  int64         // data bytes written since the base
	checked  time.Time
	// candidates lists the segments uploaded since a new base became necessary, without their
	// bytes. It is nil if no new base is needed.
	candidates []*segment
}

// Send uploads the segments that are queued at the time of the call. After an error, the next call
// resumes.
func (s *Shipper) Send(ctx context.Context) error {
	s.mu.Lock()
	waiting := slices.Clone(s.segments)
	s.mu.Unlock()
	for i, next := range waiting {
		err := s.cfg.Observe(ctx, "ship", func(ctx context.Context) error { return s.put(ctx, next) })
		last := i == len(waiting)-1
		if s.cfg.Confirm != nil && (last && err == nil || errors.Is(err, catalogue.ErrOtherSite)) {
			err = cmp.Or(s.cfg.Confirm(ctx), err)
		}
		if err != nil {
			return err
		}
		s.sent(next, last || s.cfg.Confirm == nil)
	}
	return nil
}

func (s *Shipper) put(ctx context.Context, next *segment) error {
	c := s.cfg.Catalogue
	if next.chain != s.sender.chain {
		s.sender = sender{chain: next.chain}
	}
	if next.n >= s.sender.reserved {
		r := catalogue.Reservation{Name: s.cfg.Name, Owner: s.owner, Keep: s.cfg.Keep,
			Chain: next.chain, Next: next.n, End: next.n + s.cfg.Names,
			Admit: func(last pack.Owner) error { return upload.Admit(s.cfg.Store, s.owner, last) }}
		if err := c.ReserveSegments(ctx, r); err != nil {
			return err
		}
		s.sender.reserved = r.End
	}
	_, err := c.Bucket.PutNew(ctx, c.Volume.Segment(s.owner.Epoch, next.n), bucket.Bytes(next.bytes))
	return err
}

func (s *Shipper) sent(done *segment, confirmed bool) {
	d := &s.sender
	d.content += done.content
	if d.base.Number == 0 || done.n-d.base.Log.First >= s.cfg.BaseSegments ||
		d.content >= max(baseBytes, d.base.Bytes) || s.isOutdated(d.base.Number) {
		d.candidates = append(d.candidates, done)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.segments, s.queued, done.bytes = s.segments[1:], s.queued-int64(cap(done.bytes)), nil
	if d.base.Number != 0 && confirmed {
		s.until, s.caughtUp = done.Until, done.Until
	}
}

// Rebase assigns a base snapshot to the chain if it needs one. It returns true if no existing
// snapshot is suitable and the caller must take a new one.
func (s *Shipper) Rebase(ctx context.Context) (snapshot bool, err error) {
	d := &s.sender
	if d.candidates == nil && (d.base.Number == 0 || s.cfg.Now().Sub(d.checked).Abs() < checkEvery) {
		return false, nil
	}
	c, err := s.cfg.Catalogue.Catalogue(ctx)
	switch {
	case errors.Is(err, catalogue.ErrNoSnapshot) || err == nil && d.base.Number != 0 && c.Base() == nil:
		err = catalogue.ErrChainEnded
	case err == nil && d.candidates != nil:
		snapshot, err = s.adopt(ctx, c)
	}
	if d.checked = s.cfg.Now(); errors.Is(err, catalogue.ErrChainEnded) {
		d.base, d.candidates = pack.Snapshot{}, nil
		s.endChain()
	}
	return snapshot, err
}

// adopt makes the newest automatic snapshot the base, if it is suitable. User snapshots are never
// used, so that users can still delete them.
func (s *Shipper) adopt(ctx context.Context, c *pack.Catalogue) (snapshot bool, _ error) {
	d, entry := &s.sender, pack.Snapshot{}
	for _, e := range c.Snapshots {
		if e.Phase == pack.Stored && e.Automatic {
			entry = e
		}
	}
	if entry.Number == 0 || s.isOutdated(entry.Number) || entry.Log != (pack.Log{}) && entry.Log.First < d.candidates[0].n {
		return true, nil
	}
	m, err := s.cfg.Catalogue.Summary(ctx, entry.Number)
	if err != nil || !m.Position.Equal(s.owner) || m.Position.Seq < d.candidates[0].After {
		return !bucket.Temporary(err), err
	}
	i := slices.IndexFunc(d.candidates, func(c *segment) bool { return c.Last >= m.Position.Seq })
	if i < 0 {
		return false, nil // the snapshot's last record has not been uploaded yet
	}
	first, last := d.candidates[i], d.candidates[len(d.candidates)-1]
	entry.Log = pack.Log{Epoch: s.owner.Epoch, First: first.n, Stored: last.n + 1,
		Since: first.Until}
	if err := s.cfg.Catalogue.Rebase(ctx, entry.Number, entry.Log); err != nil {
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.base.Number == 0 {
		s.since = entry.Log.Since
	}
	d.base, d.content, d.candidates = entry, 0, nil
	s.based, s.until, s.caughtUp = d.chain == s.encoder.chain, last.Until, last.Until
	s.problems[snapshotProblem] = nil
	return false, nil
}
