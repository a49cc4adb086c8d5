// Package scrub verifies the packs of a volume in the background. New snapshots reuse old packs without
// reading them, so a lost pack would otherwise break every later snapshot unnoticed.
package scrub

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume/report"
)

const (
	tick         = time.Second      // interval at which the budget is read
	maxPoll      = 10 * time.Minute // longest interval between two reads of the catalog
	saveEvery    = 5 * time.Minute  // progress that a restart may lose
	saveLostIn   = 5 * time.Second  // delay that lets one catalog update record several lost packs
	recheckEvery = time.Hour        // interval at which lost packs are read again
	recheckLost  = 16               // a recheck ends after this many packs that are still lost
	maxLost      = 1024             // bounds the size of the catalog
)

// Budget limits a scrub. The zero Budget disables it.
type Budget struct {
	Every time.Duration // from the start of one pass to the start of the next
	Rate  int64         // bytes per second
}

// Config configures a Scrubber. All fields are required.
type Config struct {
	Catalogue *catalogue.Client
	// Budget returns the current budget, or the zero Budget while another process scrubs the volume.
	Budget func() Budget
	// Repair takes and uploads a snapshot, if this process may.
	Repair func(context.Context) error
	// Repaired is called with the number from which snapshots use no lost pack, when that has risen.
	Repaired func(from pack.Number)
	// Pace blocks until the scrub may read another n bytes.
	Pace func(ctx context.Context, n int64)
	// Observe wraps the operation scrub with tracing and metrics.
	Observe func(ctx context.Context, operation string, work func(context.Context) error) error
	Logger  *slog.Logger
}

// Scrubber verifies the packs of one volume:
//
//  1. A pass downloads and decrypts each pack that a stored snapshot holds, oldest first. The catalog has
//     its position, so any process can continue it.
//  2. A pack is lost if two reads find it missing or corrupt, and a manifest lists it. The catalog then
//     lists it too, and uploads no longer reuse it.
//  3. A pack that fails in any other way, while the catalog is readable, is a suspect. The pass continues
//     with the next pack, but does not end until each suspect was read, or has failed for an hour and is lost.
//  4. While the newest snapshot uses a lost pack, the Scrubber requests another snapshot.
//
// A Scrubber deletes nothing. Only Status may be called concurrently.
type Scrubber struct {
	cfg      Config
	status   atomic.Pointer[report.BucketScrub]
	verified atomic.Int64 // bytes
	found    atomic.Int64 // packs

	recheckAt   time.Time
	recheckFrom int // index in the list of lost packs
	repairAt    time.Time
	listed      listing
	suspects    suspects
	intactFrom  pack.Number // last argument of Config.Repaired
	recent      int         // see report.BucketScrub.Found
	lastFound   time.Time
}

// New returns a Scrubber, which works only when Step or Run is called.
func New(cfg Config) *Scrubber { return &Scrubber{cfg: cfg} }

// Status returns nil unless this process scrubs the volume and has read its catalog.
func (s *Scrubber) Status() *report.BucketScrub { return s.status.Load() }

func (b Budget) poll() time.Duration { return min(b.Every/4, maxPoll) }

// Run scrubs the volume until ctx is canceled.
func (s *Scrubber) Run(ctx context.Context) {
	for last := time.Now(); backoff.Sleep(ctx, tick); {
		b := s.cfg.Budget()
		if b == (Budget{}) {
			s.status.Store(nil)
			continue
		} else if time.Since(last) < b.poll() {
			continue
		}
		more, err := s.Step(ctx)
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("bucket scrub failed, retrying", "err", err)
		}
		if err != nil || !more {
			last = time.Now()
		}
	}
}

// Step does the work that is due, for a few minutes at most. It reports whether more is due.
func (s *Scrubber) Step(ctx context.Context) (more bool, err error) {
	c, err := s.cfg.Catalogue.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) ||
		err == nil && (c.Newest() == nil || s.cfg.Catalogue.Writer.Check(c.Site) != nil) {
		s.status.Store(nil)
		return false, nil
	}
	if err == nil && s.hasWork(c) {
		err = s.cfg.Observe(ctx, "scrub", func(ctx context.Context) (err error) {
			c, more, err = s.advance(ctx, c)
			return err
		})
	}
	if c != nil { // what was found counts even if the bucket has failed since
		err = errors.Join(err, s.repair(ctx, c))
	}
	if err != nil {
		var st report.BucketScrub
		if last := s.Status(); last != nil {
			st = *last
		}
		st.Failing = true
		s.status.Store(&st)
	}
	return more, err
}

func (s *Scrubber) hasWork(c *pack.Catalogue) bool {
	return c.Scrub.Last != 0 || len(c.Scrub.Lost) > 0 || time.Since(c.Scrub.Started) >= s.cfg.Budget().Every
}

// advance verifies packs, and saves the result in the catalog. It returns the newest catalog that it knows.
func (s *Scrubber) advance(ctx context.Context, c *pack.Catalogue) (_ *pack.Catalogue, more bool, _ error) {
	p := &progress{Scrub: c.Scrub}
	if p.Last == 0 && time.Since(p.Started) >= s.cfg.Budget().Every {
		p.Started, p.Next, p.Last = time.Now().UTC(), pack.ID{}, c.Newest().Number
	}
	err := s.recheck(ctx, p)
	if s.suspects.follow(p.Started); err == nil && p.Last != 0 {
		more, err = s.continuePass(ctx, c, p)
		if first, waits := s.suspects.first(c); waits {
			p.Next = first
		} else if !more && err == nil {
			p.Completed, p.Next, p.Last = time.Now().UTC(), pack.ID{}, 0
		}
	}
	after, errSave := s.cfg.Catalogue.UpdateScrub(ctx, func(saved *pack.Scrub) {
		saved.Started, saved.Completed, saved.Next, saved.Last = p.Started, p.Completed, p.Next, p.Last
		saved.Lost = slices.DeleteFunc(append(saved.Lost, p.found...), func(id pack.ID) bool {
			return slices.Contains(p.intact, id)
		})
		if excess := len(saved.Lost) - maxLost; excess > 0 { // the next pass finds these again
			saved.Lost = saved.Lost[excess:]
		}
	})
	if errSave != nil {
		s.suspects = suspects{} // the packs that were found must be examined again
		return c, false, errors.Join(err, errSave)
	}
	if len(p.found) > 0 {
		s.found.Add(int64(len(p.found)))
		s.recent, s.lastFound = s.recent+len(p.found), time.Now()
	}
	return after, more, err
}

// progress is the result of one call of advance.
type progress struct {
	pack.Scrub
	found, intact []pack.ID // changes to the list of lost packs
}

// continuePass verifies packs until none is due, or its progress should be saved.
func (s *Scrubber) continuePass(ctx context.Context, c *pack.Catalogue, p *progress) (more bool, _ error) {
	deadline := time.Now().Add(saveEvery)
	for _, held := range c.Packs {
		if held.Upload < p.Next.Upload || held.Upload > p.Last ||
			catalogue.Holders(c, pack.ID{Upload: held.Upload, N: held.First}) == nil {
			continue
		}
		for id := range held.IDs() {
			if id.Compare(p.Next) < 0 || id.In(p.Lost) || !s.suspects.due(id, s.cfg.Budget()) {
				continue
			}
			if p.Next = id; time.Now().After(deadline) || len(p.found) == maxLost || s.cfg.Budget() == (Budget{}) {
				return true, nil
			}
			if cause, err := s.judge(ctx, c, id); err != nil {
				return true, err
			} else if cause != nil {
				s.cfg.Logger.Error("pack in the bucket is missing or corrupt", "pack", id.String(), "err", cause)
				if p.found = append(p.found, id); len(p.found) == 1 {
					deadline = time.Now().Add(saveLostIn)
				}
			}
		}
	}
	return false, nil
}

// recheck finds the lost packs that were put back.
func (s *Scrubber) recheck(ctx context.Context, p *progress) error {
	if len(p.Lost) == 0 || time.Now().Before(s.recheckAt) {
		return nil
	}
	s.recheckAt = time.Now().Add(min(recheckEvery, s.cfg.Budget().Every))
	for left, still := len(p.Lost), 0; left > 0 && still < recheckLost; left-- {
		s.recheckFrom = (s.recheckFrom + 1) % len(p.Lost)
		id := p.Lost[s.recheckFrom]
		err := s.verify(ctx, id)
		if err == nil {
			p.intact = append(p.intact, id)
			continue
		}
		if still++; !isLoss(err) && s.checkBucket(ctx) != nil {
			return err
		}
	}
	return nil
}

// repair publishes the status, and requests a snapshot if the newest one uses a lost pack.
func (s *Scrubber) repair(ctx context.Context, c *pack.Catalogue) error {
	if err := s.publish(ctx, c); err != nil {
		return err
	}
	if st := s.Status(); st.Lost == 0 || st.Irreparable || time.Now().Before(s.repairAt) {
		return nil
	}
	s.repairAt = time.Now().Add(s.cfg.Budget().poll())
	errRepair := s.cfg.Repair(ctx)
	c, err := s.cfg.Catalogue.Catalogue(ctx)
	if err == nil {
		err = s.publish(ctx, c)
	}
	return errors.Join(errRepair, err)
}

func (s *Scrubber) publish(ctx context.Context, c *pack.Catalogue) error {
	if time.Since(s.lastFound) > maxPoll {
		s.recent = 0
	}
	st := &report.BucketScrub{Completed: c.Scrub.Completed, Found: s.recent, Failing: c.Scrub.Last != 0 && len(s.suspects.byID) > 0,
		Behind: c.Scrub.Last != 0 && time.Since(c.Scrub.Started) > s.cfg.Budget().Every}
	damaged := map[pack.Number]bool{}
	for _, id := range c.Scrub.Lost {
		for _, n := range catalogue.Holders(c, id) {
			if n != c.Newest().Number {
				damaged[n], st.NewestDamaged = true, max(st.NewestDamaged, uint64(n))
			} else if listed, err := s.mayList(ctx, n, id); err != nil {
				return err
			} else if listed {
				st.Lost++
			}
		}
	}
	st.Damaged, st.Irreparable = len(damaged), st.Lost > 0 && len(c.Scrub.Avoided(time.Now())) == 0
	if from := pack.Number(st.NewestDamaged + 1); st.Lost == 0 && st.Damaged > 0 && from > s.intactFrom {
		s.intactFrom = from
		s.cfg.Repaired(from)
	}
	s.status.Store(st)
	return nil
}
