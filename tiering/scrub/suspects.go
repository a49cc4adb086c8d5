package scrub

import (
	"cmp"
	"context"
	"time"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

const (
	retrySuspectIn = 20 * time.Minute // longest interval at which a suspect is read again
	lostAfter      = time.Hour        // a suspect is lost once it has failed for this long,
	lostAfterTries = 4                // and at least this often
)

// suspects tracks the packs that cannot be read while the rest of the bucket can. Some stores report
// permanent corruption only as throttling or as a truncated response, and an archived pack is refused.
//
// Suspects exist only in memory. The position in the catalog stays at the first one, so that another
// process finds it again, while this process continues the pass.
type suspects struct {
	pass    time.Time // pack.Scrub.Started of the pass that the other fields describe
	reached pack.ID   // the last pack that this process has examined in that pass
	byID    map[pack.ID]suspect
}

type suspect struct {
	tries       int
	first, last time.Time
}

// follow forgets everything if another pass has begun.
func (s *suspects) follow(pass time.Time) {
	if !s.pass.Equal(pass) {
		*s = suspects{pass: pass, byID: map[pack.ID]suspect{}}
	}
}

// due reports whether a pack should be read now.
func (s *suspects) due(id pack.ID, b Budget) bool {
	if failed, ok := s.byID[id]; ok {
		return time.Since(failed.last) >= min(retrySuspectIn, b.Every)
	}
	return id.Compare(s.reached) > 0
}

// fail records a failed read. It reports whether the pack has failed often enough to count as lost.
func (s *suspects) fail(id pack.ID) (lost bool) {
	failed := s.byID[id]
	failed = suspect{tries: failed.tries + 1, first: cmp.Or(failed.first, time.Now()), last: time.Now()}
	s.byID[id] = failed
	s.reach(id)
	return failed.tries >= lostAfterTries && time.Since(failed.first) >= lostAfter
}

// settle records that a pack is known to be intact, lost or unused.
func (s *suspects) settle(id pack.ID) {
	delete(s.byID, id)
	s.reach(id)
}

func (s *suspects) reach(id pack.ID) {
	if id.Compare(s.reached) > 0 {
		s.reached = id
	}
}

// first returns the oldest suspect. It forgets those that no snapshot holds or that are listed as lost.
func (s *suspects) first(c *pack.Catalogue) (first pack.ID, found bool) {
	for id := range s.byID {
		if catalogue.Holders(c, id) == nil || id.In(c.Scrub.Lost) {
			delete(s.byID, id)
		} else if !found || id.Compare(first) < 0 {
			first, found = id, true
		}
	}
	return first, found
}

// checkBucket returns an error unless the bucket is readable, which attributes a failure to one object.
func (s *Scrubber) checkBucket(ctx context.Context) error {
	_, err := s.cfg.Catalogue.Catalogue(ctx)
	return err
}
