package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/volume"
)

// beginPromotion records a new token. It may replace an unfinished promotion, for example with an earlier time.
func (s *step) beginPromotion(ctx context.Context, r volume.SiteRequest) error {
	seen := s.status.ActiveToken
	c, err := s.readSite(ctx)
	switch {
	case err != nil:
	case s.o.DeletionTimestamp != nil: // it would fence the active site, and then disappear
		err = s.errDeleted()
	case s.class.Standby == nil:
		err = fmt.Errorf("class %s has no spec.standby; fix: use the same class at both sites", s.o.Spec.Class)
	case c.Site.Token != seen && c.Site.Token != s.token && r.Action == volume.ForcePromote:
		err = fmt.Errorf("%w: %v; fix: check kubectl remora standby status", catalogue.ErrLostRace, c.Site)
	case !r.At.IsZero(): // an unavailable time must not fence the active site
		if _, err = restore.At(ctx, s.catalog, r.At); err != nil {
			cause, _, _ := strings.Cut(err.Error(), "; ") // without the advice for a restore
			err = fmt.Errorf("%s; fix: choose another time, or omit --at", cause)
		}
	}
	if err != nil {
		return err
	}
	s.status.Accepted, s.status.Replaces, s.status.Keeper.Promote = r.String(), c.Site.Token, false
	s.store(func(v *v1alpha1.Volume) { v.Group = volume.NewID() })
	s.setRole(v1alpha1.SitePromoting)
	return nil
}

// promote takes the next step of a promotion: first in the bucket, and then by a keeper.
func (s *step) promote(ctx context.Context) error {
	if s.o.Status.Phase == v1alpha1.VolumeBootstrapping {
		s.finishPromotion()
		return nil
	} else if s.status.Keeper.Promote && s.status.Keeper.Report.Error == "" {
		s.status.Message = "waiting for a keeper to create the first replica"
		return nil
	}
	active, wait, err := s.stepInBucket(ctx)
	switch {
	case site.Refused(err):
		if errors.Is(err, catalogue.ErrNotReleased) {
			err = fmt.Errorf("%w; fix: demote it there or, if that site is lost, add --force", err)
		} else if errors.Is(err, catalogue.ErrLostRace) {
			err = fmt.Errorf("%w; fix: check kubectl remora standby status, and demote the volume there first", err)
		}
		s.status.Accepted, s.status.Keeper.Promote = "", false
		s.store(func(v *v1alpha1.Volume) { v.Group = volume.NewID() }) // rejects the keeper's replica
		s.setRole(v1alpha1.SiteStandby)
		s.refuse(err)
	case err != nil:
		return err
	case active == nil:
		s.status.Message, s.again = "waiting for the lease of the previous site to expire", min(wait, activeEvery)
	case s.status.Keeper.Promote:
		s.status.Message, s.again = s.status.Keeper.Report.Error, time.Second
	case slices.Contains(s.o.Status.Cold.Unpin, s.o.ID()): // that would also drop the new replica's pin
		s.status.Message = "waiting for the pins of the former replicas to be dropped"
	default:
		s.status.Keeper.Promote, s.status.Keeper.Report = true, v1alpha1.StandbyReport{}
		s.store(func(v *v1alpha1.Volume) {
			v.Epoch, v.Incarnation = max(v.Epoch, uint64(active.Epoch)), max(v.Incarnation, uint32(active.Incarnation))
			v.Size, v.FSType = max(v.Size, active.Size), cmp.Or(v.FSType, s.o.Spec.FS)
		})
	}
	return nil
}

// stepInBucket calls site.Promotion.Step for the accepted request.
func (s *step) stepInBucket(ctx context.Context) (active *pack.Site, wait time.Duration, _ error) {
	r, err := volume.ParseSiteRequest(s.status.Accepted)
	if err != nil {
		return nil, 0, err
	}
	catalog, err := s.open(ctx)
	if err != nil {
		return nil, 0, err
	}
	p := &s.promotion
	if p.Replaces, p.Force, p.At = s.status.Replaces, r.Action == volume.ForcePromote, r.At; s.class.Standby != nil {
		p.Lease, _ = time.ParseDuration(s.class.Standby.Lease) // 0 if there is none
	}
	if active, wait, err = p.Step(ctx, catalog); err == nil {
		s.status.ActiveSite, s.status.ActiveToken, s.status.ActiveState = s.state.Site, s.token, string(pack.SitePromoting)
	}
	return active, wait, err
}

// finishPromotion admits pods to a volume that has its first replica. Package rules adds the others.
func (s *step) finishPromotion() {
	st := s.status
	st.Accepted, st.Replaces, st.Keeper, st.PromotedEpoch = "", "", v1alpha1.StandbyTask{}, s.o.Status.Epoch
	st.Windows, st.RecoverableUntil, st.ActiveState = nil, nil, string(pack.SiteActive)
	s.store(volume.CompleteFirstReplica)
	s.setRole(v1alpha1.SiteActive)
	s.event = rules.Event{Reason: ReasonPromoted, Message: "this site is active, and pods can use the volume"}
}

// reclaim writes the token of an active volume to a catalog that was rebuilt.
func (s *step) reclaim(ctx context.Context) error {
	catalog, err := s.open(ctx)
	if err != nil {
		return err
	}
	return catalog.Reclaim(ctx)
}

// forget releases the snapshots that the replicas of former sites have pinned.
func (s *step) forget(ctx context.Context) error {
	if s.status.Role != v1alpha1.SiteActive {
		return fmt.Errorf("%s has the role %s; allowed: Active; fix: run the command at the active site", s.name(), s.status.Role)
	}
	catalog, err := s.open(ctx)
	if err != nil {
		return err
	}
	dropped, err := catalog.DropFormerPins(ctx)
	s.event = rules.Event{Reason: ReasonForgotten, Message: fmt.Sprintf("released %d pins of former sites", dropped)}
	return err
}
