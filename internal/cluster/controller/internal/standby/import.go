package standby

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/internal/datasource"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/site"
	"github.com/remora-storage/remora/volume"
)

// importVolume gives a new standby the ID and the key of the volume that it follows. Its claim binds afterward.
func (s *step) importVolume(ctx context.Context) error {
	inv, keys := s.Inventory(s.o.Namespace, s.o.Spec.Class), map[pack.Volume][]byte{}
	lookUp := inv.Key
	inv.Admit = s.checkInheritance
	inv.Key = func(ctx context.Context, v inventory.Volume, wrapped [][]byte) (_ []byte, err error) {
		if err := s.checkInheritance(ctx, v); err != nil {
			return nil, err
		}
		keys[v.ID], err = lookUp(ctx, v, wrapped)
		return keys[v.ID], err
	}
	found, err := site.Find(ctx, inv, s.status.Of)
	if err == nil {
		err = s.checkImport(ctx, found)
	}
	if err == nil && found.Source.Keys != nil {
		err = s.storeKey(ctx, string(found.Source.Volume), keys[found.Source.Volume])
	}
	if err != nil {
		err = fmt.Errorf("%s %q: %w", v1alpha1.AnnotationStandbyOf, s.status.Of, err)
		s.event = rules.Event{Warning: true, Reason: "ProvisioningFailed", Message: rules.OneLine(err)}
		return err
	}
	s.o.Status.ID, s.o.Status.KeyID = string(found.Source.Volume), found.Source.Keys.ID()
	s.bindToBucket()
	s.setRole(v1alpha1.SiteStandby)
	s.event = rules.Event{Reason: ReasonStandby, Message: fmt.Sprintf("the claim follows volume %s; %v", s.o.ID(), found.Catalogue.Site)}
	return nil
}

// checkInheritance refuses a volume that an earlier namespace of this cluster has left behind.
func (s *step) checkInheritance(_ context.Context, v inventory.Volume) error {
	namespace := s.state.Tenants[s.o.Namespace]
	if namespace != nil && !volume.Inherits(namespace) && v.Owner.Cluster != "" && v.Owner.Cluster == s.state.Site &&
		v.Owner.NamespaceUID != string(namespace.UID) {
		return volume.NotInherited(s.o.Namespace, "volume "+string(v.ID))
	}
	return nil
}

// bindToBucket records that the volume's data may exist only in the bucket of its class.
func (s *step) bindToBucket() {
	if cold := &s.o.Status.Cold; !cold.Bound() {
		cold.Class, cold.Bucket = s.o.Spec.Class, s.class.Bucket.URL
	}
}

// checkImport returns an error if the claim does not fit the volume, or if this cluster has that volume.
func (s *step) checkImport(ctx context.Context, found inventory.Namesake) error {
	id, settings := string(found.Source.Volume), found.Catalogue.Site.SiteSettings
	var all v1alpha1.VolumeObjectList
	if err := s.Live.List(ctx, &all, client.InNamespace(s.o.Namespace)); err != nil {
		return err
	}
	for _, other := range all.Items {
		rival := other.Status.Standby.Role == v1alpha1.SiteImporting && other.Status.Standby.Of == s.status.Of && other.Name < s.o.Name
		if other.UID != s.o.UID && (other.ID() == id || rival) {
			return fmt.Errorf("this cluster has that volume already, as %s; fix: create the standby in another cluster, or clone the claim",
				cmp.Or(other.Spec.Claim, other.Name))
		}
	}
	for _, m := range s.state.Tombstones {
		if t, err := s.state.Tombstone(m); err == nil && t.Volume.ID() == id {
			return fmt.Errorf("this cluster keeps the deleted volume until %s; fix: wait, or run kubectl remora undelete -n %s %s",
				t.Until.UTC().Format(time.RFC3339), s.o.Namespace, t.Volume.Name)
		}
	}
	return datasource.CheckFit(s.state, s.o, settings.Size, settings.FS, found.Source.Keys != nil)
}

func (s *step) storeKey(ctx context.Context, id string, key []byte) error {
	secret := volumekey.NewSecret(s.Namespace, s.o.Namespace, id)
	if err := s.Keys.Write(ctx, secret, key); err != nil {
		return err
	}
	return client.IgnoreAlreadyExists(s.Live.Create(ctx, secret))
}
