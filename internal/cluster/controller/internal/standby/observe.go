package standby

import (
	"context"
	"errors"
	"math"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
)

// open returns the client of the volume's catalog, with this site's token.
func (s *step) open(ctx context.Context) (*catalogue.Client, error) {
	if s.catalog == nil {
		ref := s.o.Spec.Class
		if s.o.Status.Cold.Bound() {
			ref = string(volume.ColdBucket(s.o.Status.Cold))
		}
		catalog, err := s.Inventory(s.o.Namespace, ref).Open(ctx, inventory.Volume{Name: s.name(), ID: pack.Volume(s.o.ID()), KeyID: s.o.Status.KeyID})
		if err != nil {
			return nil, err
		}
		catalog.Writer, s.catalog = catalogue.Writer{Token: s.token, Cluster: s.state.Site}, catalog
	}
	return s.catalog, nil
}

// readSite returns the catalog, which has a site, and records that site in the status.
func (s *step) readSite(ctx context.Context) (*pack.Catalogue, error) {
	catalog, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	c, err := catalog.Catalogue(ctx)
	if errors.Is(err, catalogue.ErrNoSnapshot) || err == nil && c.Site == nil {
		return nil, catalogue.ErrNoSite
	} else if err != nil {
		return nil, err
	}
	if s.status.ActiveToken != c.Site.Token { // a request applies only to the site that its user has seen
		s.status.Windows, s.status.RecoverableUntil = nil, nil
		s.store(func(*v1alpha1.Volume) {})
	}
	s.status.ActiveSite, s.status.ActiveToken, s.status.ActiveState = c.Site.Cluster, c.Site.Token, string(c.Site.State)
	return c, nil
}

// observe reads the bucket for a volume that is not changing its role.
func (s *step) observe(ctx context.Context) error {
	c, err := s.readSite(ctx)
	switch {
	case err != nil:
		s.status.ActiveState = "" // a released volume may have been promoted since
		return err
	case s.status.Role == v1alpha1.SiteStandby:
		return s.follow(ctx, c)
	case s.status.Role == v1alpha1.SiteActive && !c.Site.Is(s.token, pack.SiteActive):
		return s.supersedeOn(s.catalog.CheckSite(ctx)) // rules out a stale read
	case s.status.Role == v1alpha1.SiteSuperseded:
		_, _ = datasource.KeeperNodes(ctx, s.Live, s.state, s.o) // gives a single replica to its keeper; repeated
	}
	return nil
}

// supersedeOn takes the volume from its pods if err means that another site has it. It returns other errors.
func (s *step) supersedeOn(err error) error {
	if !errors.Is(err, catalogue.ErrOtherSite) || errors.Is(err, catalogue.ErrSiteUnknown) {
		return err
	}
	s.store(func(v *v1alpha1.Volume) { volume.Evict(s.o, v) })
	s.setRole(v1alpha1.SiteSuperseded)
	s.event = rules.Event{Warning: true, Reason: ReasonSuperseded, Message: volume.ActivityOf(s.o).Admit(volume.ToMount).Err().Error()}
	return nil
}

// follow updates the recoverable time of a standby, and the task of its keeper.
func (s *step) follow(ctx context.Context, c *pack.Catalogue) error {
	ship, _ := time.ParseDuration(s.class.Ship) // validated by the webhook
	s.again = min(max(ship/3, time.Second), activeEvery)
	if task, warm := &s.status.Keeper, s.class.Standby != nil && s.class.Standby.Warm; task.Warm != warm {
		task.Warm, task.Report = warm, v1alpha1.StandbyReport{}
		s.store(func(*v1alpha1.Volume) {})
	}
	windows, err := s.tail.Windows(ctx, s.catalog, c)
	if err != nil {
		return err
	}
	s.status.Windows, s.status.RecoverableUntil = nil, nil
	for _, w := range windows {
		// The API keeps microseconds, so both ends are rounded inward.
		until := metav1.NewMicroTime(w.Until.Truncate(time.Microsecond))
		from := metav1.NewMicroTime(w.From.Add(time.Microsecond - 1).Truncate(time.Microsecond))
		s.status.Windows, s.status.RecoverableUntil = append(s.status.Windows, v1alpha1.RecoveryWindow{From: from, Until: until}), &until
	}
	return nil
}

// updateLag sets status.lagSeconds. If only time has passed, it does so in steps, to limit writes.
func (s *step) updateLag(was *v1alpha1.VolumeObject) {
	lag, known := s.o.StandbyLag(time.Now())
	seconds, old := int64(math.Ceil(lag.Seconds())), s.status.LagSeconds
	if !known || s.status.Role != v1alpha1.SiteStandby {
		s.status.LagSeconds = nil
	} else if old == nil || seconds > *old+min(max(*old/10, 10), 60) || !equality.Semantic.DeepEqual(s.status, &was.Status.Standby) {
		s.status.LagSeconds = &seconds
	}
}
