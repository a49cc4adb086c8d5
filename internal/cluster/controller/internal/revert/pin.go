package revert

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume/pvc"
)

// The base of a point in time expires without a deletion that package needs could refuse. It therefore
// has a pin from the acceptance of a revert to its end. A named snapshot has the pin of its group.
const (
	repinEvery = 5 * time.Minute
	pinTimeout = 10 * time.Second // for the requests that must not hold up a revert
)

func catalogOf(ctx context.Context, in *inventory.Client, o *v1alpha1.VolumeObject) (*catalogue.Client, error) {
	return in.Open(ctx, inventory.Volume{Name: o.Name, ID: pack.Volume(o.ID()), KeyID: o.Status.KeyID})
}

// pinTarget pins the base that the revert s needs for a volume, or removes the pin if s has ended.
func (r *Reconciler) pinTarget(ctx context.Context, o *v1alpha1.VolumeObject, s *v1alpha1.RevertStatus) error {
	i := slices.IndexFunc(s.Volumes, func(v v1alpha1.RevertVolume) bool { return v.ID == o.ID() })
	if name, _ := s.Target(); name != "" || i < 0 {
		return nil
	}
	catalog, err := catalogOf(ctx, r.Inventory(o.Namespace, o.Spec.Class), o)
	if n := pack.Number(s.Volumes[i].Number); err == nil && s.Active() {
		err = catalog.PinForRevert(ctx, n, o.Name)
	} else if err == nil {
		err = catalog.Unpin(ctx, n, catalogue.RevertPin)
	}
	if err != nil && !errors.Is(err, bucket.ErrNoRoom) { // nothing expires in a catalog that cannot be written
		return fmt.Errorf("pin the target of Volume %s: %w", o.Name, err)
	}
	return nil
}

// renewPin extends the pin of a volume's revert when that is due. The pin outlasts many failed attempts.
func (r *Reconciler) renewPin(ctx context.Context, o *v1alpha1.VolumeObject) error {
	known, _ := r.pinned.Load(pvc.HandleOf(o))
	if last, _ := known.(time.Time); !o.Status.Revert.Active() || time.Since(last) < repinEvery {
		return nil
	}
	r.pinned.Store(pvc.HandleOf(o), time.Now())
	ctx, cancel := context.WithTimeout(ctx, pinTimeout)
	defer cancel()
	return r.pinTarget(ctx, o, &o.Status.Revert)
}

// releasePin removes the pin of a revert that has ended. That of a replaced revert expires.
func (r *Reconciler) releasePin(ctx context.Context, o *v1alpha1.VolumeObject) {
	ctx, cancel := context.WithTimeout(ctx, pinTimeout)
	defer cancel()
	_ = r.pinTarget(ctx, o, &o.Status.Revert) // otherwise the pin expires
}
