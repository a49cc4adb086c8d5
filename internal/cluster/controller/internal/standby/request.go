package standby

import (
	"context"
	"errors"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/volume"
)

// answer accepts or refuses a request, and removes its annotation.
func (s *step) answer(ctx context.Context, text string) error {
	delete(s.o.Annotations, v1alpha1.AnnotationStandby)
	s.again = busyEvery
	r, err := volume.ParseSiteRequest(text)
	switch {
	case err != nil:
	case s.status.Role == "" || s.status.Role == v1alpha1.SiteImporting:
		err = errors.New("the volume is neither a standby nor fenced yet; fix: see kubectl remora standby status")
	case r.Generation != s.o.Status.Generation:
		err = fmt.Errorf("the request %s has no effect, because status.generation is %d", text, s.o.Status.Generation)
	default:
		s.status.Request, s.status.Refusal = text, ""
		s.store(func(*v1alpha1.Volume) {}) // uses the request up
		if err = s.accept(ctx, r); err != nil {
			s.refuse(err)
		}
		return nil
	}
	s.event = rules.Event{Warning: true, Reason: ReasonRefused, Message: rules.OneLine(err)}
	return nil
}

func (s *step) refuse(why error) {
	s.status.Refusal = rules.OneLine(why)
	s.event = rules.Event{Warning: true, Reason: ReasonRefused, Message: s.status.Refusal}
}

func (s *step) errDeleted() error {
	return fmt.Errorf("%s is being deleted; fix: to keep it, run kubectl remora undelete once it is gone", s.name())
}

// accept begins to carry out a request, or returns why not. It does nothing if the volume is on its way to
// the requested role.
func (s *step) accept(ctx context.Context, r volume.SiteRequest) error {
	promotes := r.Action == volume.Promote || r.Action == volume.ForcePromote
	request := volume.ToDemote
	if promotes {
		request = volume.ToPromote
	} else if r.Action == volume.Discard && s.status.Role != v1alpha1.SiteActive {
		request = volume.ToDiscard
	}
	refusal := volume.ActivityOf(s.o, s.state.Volumes...).Admit(request).Err()
	switch role := s.status.Role; {
	case r.Action == volume.Forget:
		return s.forget(ctx)
	case role == v1alpha1.SiteStandby && !promotes:
	case refusal != nil:
		return refusal
	case promotes && role == v1alpha1.SiteStandby,
		r.Action == volume.ForcePromote && role == v1alpha1.SitePromoting && s.o.Status.Phase == v1alpha1.VolumePending:
		return s.beginPromotion(ctx, r)
	case r.Action == volume.ForcePromote && role == v1alpha1.SiteActive:
		return s.reclaim(ctx)
	case promotes && role == v1alpha1.SiteDemoting:
		return s.cancelDemotion(ctx)
	case !promotes && role == v1alpha1.SiteActive:
		return s.beginDemotion(ctx)
	case request == volume.ToDiscard && role == v1alpha1.SiteSuperseded:
		return s.discard(ctx)
	}
	return nil
}
