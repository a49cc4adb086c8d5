package backup

import (
	"context"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/replication"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/scrub"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/volume/report"
)

// attachScrubber makes a replica verify the volume's packs whenever it is responsible for that.
func (s *Service) attachScrubber(g *replication.Group, name string, catalog *catalogue.Client) {
	g.Attach(s.scrubbers.Add(name, scrub.New(scrub.Config{
		Catalogue: catalog, Logger: s.cfg.Logger.With("volume", name),
		Budget:   func() scrub.Budget { return s.scrubBudget(g, name) },
		Repair:   func(ctx context.Context) error { return s.replaceLostPacks(ctx, name) },
		Repaired: func(from pack.Number) { s.renewBase(name, from) },
		Pace: func(ctx context.Context, n int64) {
			if s.cfg.Pace != nil {
				s.cfg.Pace(ctx, n)
			}
		},
		Observe: func(ctx context.Context, operation string, work func(context.Context) error) error {
			return s.observed.Do(ctx, name, operation, work)
		},
	})))
}

// scrubBudget returns the zero Budget unless the replica scrubs its volume. In a cluster, that is the Raft
// leader, which also exists while no pod uses the volume. In dev mode, it is the owner's replica.
func (s *Service) scrubBudget(g *replication.Group, name string) scrub.Budget {
	var policy v1alpha1.BucketScrub
	if s.cfg.Relay != nil {
		policy = s.cfg.Cluster.Assigned(name).BucketScrub
	} else if v := s.ownVolume(name); v != nil {
		policy = v.spec.Bucket.Scrub.WithDefaults()
	}
	if policy.Interval() == 0 || s.cfg.Relay != nil && !g.Status().Group.Leads {
		return scrub.Budget{}
	}
	return scrub.Budget{Every: policy.Interval(), Rate: policy.WithDefaults().Rate.BytesPerSecond()}
}

// replaceLostPacks stores an automatic snapshot if this process owns the volume. Any other process could
// supersede the upload of a snapshot that a user has requested, so it leaves the repair to the next one.
func (s *Service) replaceLostPacks(ctx context.Context, name string) error {
	v := s.ownVolume(name)
	if v == nil {
		return nil
	}
	if _, err := v.snapshot(ctx, snapshot.Request{Automatic: true}); err != nil {
		return fmt.Errorf("upload the content of lost packs: %w", err)
	}
	return nil
}

// BucketScrub returns the state of the verification of a volume's packs, or nil if this process does not
// verify them.
func (s *Service) BucketScrub(name string) *report.BucketScrub { return s.scrubbers.Status(name) }
