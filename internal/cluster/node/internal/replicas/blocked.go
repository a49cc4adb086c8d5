package replicas

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/reach"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// cutOffFor is how long a failed test counts, because a link that loses many packets passes some.
const cutOffFor = 15 * time.Second

// ownBlocked returns at most one entry for each of the named volumes, with only that volume's nodes.
func (h *Handler) ownBlocked(reported []health.Blocked, names []string) (own []health.Blocked) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		i := slices.IndexFunc(reported, func(b health.Blocked) bool { return b.Volume == name })
		if i < 0 {
			continue
		}
		if r, known := h.s.ledger.Find(h.self.Tenant, name); known {
			own = append(own, health.Blocked{Volume: r.Object.ID(), Pod: h.process.Pod,
				Unreachable: intersect(volume.Concerned(r.Object), reported[i].Unreachable)})
		}
	}
	return own
}

// ownObstacles returns at most one link and one disk for each of a volume's nodes.
func ownObstacles(o *v1alpha1.VolumeObject, reported *health.Obstacles) *health.Obstacles {
	if reported == nil {
		return nil
	}
	own := &health.Obstacles{}
	for _, node := range volume.Concerned(o) {
		if i := slices.IndexFunc(reported.Links, func(l health.FailedLink) bool { return l.Node == node }); i >= 0 {
			own.Links = append(own.Links, reported.Links[i])
		}
		if i := slices.IndexFunc(reported.Disks, func(d health.SlowDisk) bool { return d.Node == node }); i >= 0 {
			own.Disks = append(own.Disks, reported.Disks[i])
		}
	}
	return own
}

func intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(a)), func(s string) bool { return !slices.Contains(b, s) })
}

// blocked returns the node's blocked volumes, with the recent results of testLinks.
func (s *Service) blocked() []health.Blocked {
	all := s.reports.Blocked()
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range all {
		all[i].CutOff = intersect(all[i].Unreachable, slices.Collect(maps.Keys(s.cutOff)))
	}
	return all
}

// testLinks tests the keepers that blocked processes cannot reach. If the node is at fault, the controller may
// be unable to poll it, so the node's contact carries those reports too.
func (s *Service) testLinks(ctx context.Context) error {
	keepers, contacts := map[string]string{}, s.contacts.All()
	for _, b := range s.reports.Blocked() {
		for _, node := range b.Unreachable {
			if address := contacts[node].Keeper; address != "" {
				keepers[node] = address
			}
		}
	}
	cutOff := reach.Unreachable(ctx, keepers)
	s.mu.Lock()
	for _, node := range cutOff {
		s.cutOff[node] = time.Now()
	}
	maps.DeleteFunc(s.cutOff, func(_ string, at time.Time) bool { return time.Since(at) > cutOffFor })
	s.mu.Unlock()
	if s.contacts.SetBlocked(slices.DeleteFunc(s.blocked(), func(b health.Blocked) bool { return len(b.CutOff) == 0 })) {
		wake(s.republish)
	}
	return nil
}
