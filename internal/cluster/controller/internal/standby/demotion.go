package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/protection"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// checkDemotion returns an error unless the volume can do without its replicas.
func (s *step) checkDemotion(ctx context.Context) error {
	switch users, err := protection.Users(ctx, s.Live, s.o); {
	case err != nil:
		return err
	case s.o.DeletionTimestamp != nil:
		return s.errDeleted()
	case len(users) > 0:
		return fmt.Errorf("%s is in use by pod %s; fix: stop the workload first", s.name(), strings.Join(users, ", "))
	case s.o.Spec.Claim == "":
		return fmt.Errorf("only a claim can be a standby; fix: run kubectl remora claim -n %s %s NAME", s.o.Namespace, s.o.Name)
	}
	return nil
}

// beginDemotion keeps new pods from an unused volume.
func (s *step) beginDemotion(ctx context.Context) error {
	if err := s.checkDemotion(ctx); err != nil {
		return err
	}
	c, err := s.readSite(ctx)
	if err != nil {
		return err
	}
	s.status.FinalSnapshot = fmt.Sprintf("demoted-%.8s-%d", s.token, s.o.Status.Generation)
	if c.Site.Start.Number != 0 && s.o.Status.Epoch == s.status.PromotedEpoch {
		s.status.FinalSnapshot = "" // the volume has had no owner since its promotion
	}
	s.store(func(v *v1alpha1.Volume) { volume.Evict(s.o, v) })
	s.setRole(v1alpha1.SiteDemoting)
	return nil
}

// demote stores the final snapshot, and releases the volume. The replicas go only once the catalog shows that.
func (s *step) demote(ctx context.Context) error {
	if s.o.DeletionTimestamp != nil { // its tombstone may list the replicas already; an undelete continues from here
		s.again = activeEvery
		return nil
	}
	c, err := s.readSite(ctx)
	if err != nil {
		return err
	} else if c.Site.ReleasedBy(s.token) {
		s.becomeStandby("the bucket has all writes, and another site can be promoted")
		return nil
	} else if !c.Site.Is(s.token, pack.SiteActive) {
		return s.supersedeOn(s.catalog.CheckSite(ctx))
	} else if s.status.FinalSnapshot == "" {
		return s.catalog.Release(ctx, 0)
	}
	final, err := s.finalSnapshot(ctx)
	i := slices.IndexFunc(final.Status.Volumes, func(v v1alpha1.SnapshotVolume) bool { return v.ID == s.o.ID() })
	switch {
	case apierrors.IsNotFound(err):
		final.Namespace, final.Name, final.Spec.Claim = s.o.Namespace, s.status.FinalSnapshot, s.o.Name
		if bound := s.state.VolumeNamed(s.o.Namespace, s.o.Spec.Claim); bound != nil && bound.UID == s.o.UID {
			final.Spec.Claim = s.o.Spec.Claim // the name that other sites know
		}
		return s.Live.Create(ctx, final, client.FieldValidation(metav1.FieldValidationStrict))
	case err != nil:
		return err
	case final.Status.Phase == v1alpha1.SnapshotFailed:
		s.setRole(v1alpha1.SiteActive)
		s.refuse(fmt.Errorf("cannot take the final snapshot %s: %s; fix: correct that, and demote again", final.Name, final.Status.Message))
	case final.Status.Phase == v1alpha1.SnapshotStored && i >= 0:
		return s.catalog.Release(ctx, pack.Number(final.Status.Volumes[i].Number))
	default:
		s.status.Message, s.again = strings.TrimSuffix("storing the final snapshot "+final.Name+": "+final.Status.Message, ": "), time.Second
	}
	return nil
}

func (s *step) finalSnapshot(ctx context.Context) (*v1alpha1.Snapshot, error) {
	final := &v1alpha1.Snapshot{}
	return final, s.Live.Get(ctx, client.ObjectKey{Namespace: s.o.Namespace, Name: s.status.FinalSnapshot}, final)
}

// cancelDemotion admits pods again, unless a release may be under way.
func (s *step) cancelDemotion(ctx context.Context) error {
	if s.status.FinalSnapshot != "" {
		if final, err := s.finalSnapshot(ctx); err == nil && final.Status.Phase != v1alpha1.SnapshotStored {
			s.setRole(v1alpha1.SiteActive)
			return nil
		}
	}
	return errors.New("the demotion can no longer be canceled; fix: promote the volume once it is a standby")
}

// discard gives up the replicas of a superseded volume.
func (s *step) discard(ctx context.Context) error {
	if err := s.checkDemotion(ctx); err != nil {
		return err
	} else if _, err := s.readSite(ctx); err != nil { // otherwise the replicas may be the only copy
		return err
	}
	volume.DiscardRevert(s.o)
	s.becomeStandby("the writes that the active site lacks were discarded")
	return nil
}

func (s *step) becomeStandby(message string) {
	s.bindToBucket()
	volume.BecomeStandby(s.o, s.chooseSeed(), time.Now())
	s.event = rules.Event{Reason: ReasonStandby, Message: message}
}

// chooseSeed returns the replica that the standby's local copy starts from, or zero. The volumes of one pod
// tend to choose the same node. The replica need not be reported as in sync, because a seed is verified.
func (s *step) chooseSeed() (none v1alpha1.Member) {
	st := &s.o.Status
	usable := slices.DeleteFunc(slices.Clone(st.Members), func(m v1alpha1.Member) bool {
		report := s.state.Nodes[m.Node].Report
		return !m.Votes() || m.Lost || m.Witness || report == nil || !report.Keeper
	})
	if len(usable) == 0 || st.EvictAbove+st.EvictAfterSeconds > 0 {
		return none
	}
	inSync := s.state.KeeperNodes(s.o)
	rank := func(m v1alpha1.Member) int {
		if !slices.Contains(inSync, m.Node) {
			return 2
		} else if m.Node == st.OwnerNode { // the keeper may not have the last pod's directory yet
			return 1
		}
		return 0
	}
	return slices.MinFunc(usable, func(a, b v1alpha1.Member) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Node, b.Node)) })
}
