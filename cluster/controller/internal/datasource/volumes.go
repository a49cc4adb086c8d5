package datasource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
)

const (
	prepareEvery = 200 * time.Millisecond // such a poll reads only the cache
	releaseEvery = 15 * time.Second
	repeatEvent  = 30 * time.Minute
)

// Volumes gives the Volumes of claims the data of their dataSource:
//
//  1. It finds the snapshot, which for a clone it takes first, and records it in status.source.
//  2. It pins the snapshot, and sets spec.from. Only then does the claim get a PersistentVolume, so a
//     bound claim keeps its data whatever happens to the source.
//  3. The first pod's sidecar restores the snapshot lazily, with a pin of its own.
//  4. When that pin is gone, or the volume is purged, it drops its pin and all temporary snapshots.
type Volumes struct {
	Config
	copying  *copySlots
	reported sync.Map // pvc.Handle to the report of its last failure
}

type report struct {
	message string
	at      time.Time
}

// NewVolumes returns the reconciler. It is safe for concurrent use on different volumes.
func NewVolumes(cfg Config) *Volumes {
	return &Volumes{Config: cfg, copying: newCopySlots()}
}

// Pending returns the volumes for which Volumes.Reconcile has work.
func Pending(s *rules.State) map[pvc.Handle]bool {
	keys := map[pvc.Handle]bool{}
	for _, o := range s.Volumes {
		if o.Status.Source.Kind != "" {
			keys[pvc.HandleOf(o)] = true
		}
	}
	for _, m := range s.Tombstones {
		if t, err := volume.ParseTombstone(m); err == nil && s.AwaitsSourceRelease(t) {
			keys[pvc.HandleOf(t.Volume)] = true
		}
	}
	return keys
}

// Reconcile takes the next step for a Volume or its tombstone.
func (r *Volumes) Reconcile(ctx context.Context, h pvc.Handle) (reconcile.Result, error) {
	o := &v1alpha1.VolumeObject{}
	if err := r.Cached.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, o); client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, err
	}
	if o = o.DeepCopy(); o.ID() == h.ID && o.AwaitsSource() && o.DeletionTimestamp == nil {
		err := r.prepare(ctx, o)
		if err != nil && !apierrors.IsConflict(err) && ctx.Err() == nil {
			r.warn(ctx, o, err)
		}
		return reconcile.Result{RequeueAfter: prepareEvery}, err
	}
	r.reported.Delete(h)
	switch later := (reconcile.Result{RequeueAfter: releaseEvery}); {
	case o.ID() != h.ID:
		return reconcile.Result{}, r.releasePurged(ctx, h)
	case o.Status.Source.Kind == "":
		return reconcile.Result{}, nil
	case o.Status.Phase != v1alpha1.VolumeReady || o.Status.OwnerUID == "":
		return later, nil
	default:
		return later, r.releaseRestored(ctx, o)
	}
}

func (r *Volumes) prepare(ctx context.Context, o *v1alpha1.VolumeObject) error {
	switch source := o.Status.Source; {
	case source.ID != "":
		return r.span(ctx, "pin_source", o, func(ctx context.Context) error { return r.pin(ctx, o) })
	case source.Volume != "":
		return r.cloneReplica(ctx, o)
	}
	return r.resolve(ctx, o)
}

// update writes a Volume as its next generation.
func (c *Config) update(ctx context.Context, o *v1alpha1.VolumeObject, v v1alpha1.Volume) error {
	volume.Store(o, v, time.Now())
	return c.Live.Update(ctx, o, client.FieldValidation(metav1.FieldValidationStrict))
}

// ownPin is the ID of the controller's pin. That of the sidecar is the volume's ID.
func ownPin(o *v1alpha1.VolumeObject) string { return "source/" + o.ID() }

// catalogOf opens the volume that status.source names, or returns catalogue.ErrNoSnapshot.
func (r *Volumes) catalogOf(ctx context.Context, o *v1alpha1.VolumeObject) (*catalogue.Client, error) {
	in := r.Inventory(o.Namespace, o.Spec.Class)
	inv, err := in.Read(ctx)
	if err != nil {
		return nil, err
	}
	listed := inv.Volume(pack.Volume(o.Status.Source.ID))
	if listed == nil {
		return nil, fmt.Errorf("%w: the bucket does not list volume %s", catalogue.ErrNoSnapshot, o.Status.Source.ID)
	}
	return in.Open(ctx, *listed)
}

func (r *Volumes) pin(ctx context.Context, o *v1alpha1.VolumeObject) error {
	catalog, err := r.catalogOf(ctx, o)
	if err == nil {
		err = catalog.PinForever(ctx, pack.Number(o.Status.Source.Number), ownPin(o), o.Spec.Claim)
	}
	if err != nil {
		return fmt.Errorf("protect the snapshot from deletion: %w", err)
	}
	o.Spec.From = fmt.Sprintf("%s@%d", o.Status.Source.ID, o.Status.Source.Number)
	o.Status.Cold.Class, o.Status.Cold.Bucket = o.Spec.Class, r.bucketURL(o.Spec.Class)
	return r.update(ctx, o, o.Volume())
}

// releaseRestored releases the source of a mounted volume, once its sidecar has dropped its own pin.
func (r *Volumes) releaseRestored(ctx context.Context, o *v1alpha1.VolumeObject) error {
	if source := o.Status.Source; source.ID != "" {
		catalog, err := r.catalogOf(ctx, o)
		if err != nil {
			return err
		}
		all, err := catalog.Catalogue(ctx)
		if err != nil {
			return err
		}
		if s := all.Find(pack.Number(source.Number)); s != nil && slices.ContainsFunc(s.Pins, func(p pack.Pin) bool { return p.ID == o.ID() }) {
			return nil
		}
	}
	if err := r.release(ctx, o); err != nil {
		return err
	}
	return r.update(ctx, o, o.Volume())
}

func (r *Volumes) releasePurged(ctx context.Context, h pvc.Handle) error {
	s := r.State()
	for _, m := range s.Tombstones {
		if t, err := volume.ParseTombstone(m); err == nil && pvc.HandleOf(t.Volume) == h && s.AwaitsSourceRelease(t) {
			if err := r.release(ctx, t.Volume); err != nil {
				return err
			}
			return r.Live.Update(ctx, t.ConfigMap(m.ResourceVersion))
		}
	}
	return nil
}

// release drops a volume's pins and temporary snapshots, finishes the deletions that the pins had
// delayed, and clears status.source in o.
func (r *Volumes) release(ctx context.Context, o *v1alpha1.VolumeObject) error {
	return r.span(ctx, "release_source", o, func(ctx context.Context) (err error) {
		source := o.Status.Source
		if source.ID != "" {
			err = r.unpin(ctx, o)
		}
		if err == nil && r.bucketURL(source.Class) != "" {
			err = r.deleteSnapshot(ctx, temporarySnapshot(o))
		}
		if err == nil && source.Volume == "" {
			err = r.deleteCopy(ctx, o)
		}
		if err == nil {
			o.Status.Source = v1alpha1.SourceStatus{}
		}
		return err
	})
}

func (r *Volumes) unpin(ctx context.Context, o *v1alpha1.VolumeObject) error {
	catalog, err := r.catalogOf(ctx, o)
	for _, pin := range []string{ownPin(o), o.ID()} {
		if err == nil {
			err = catalog.Unpin(ctx, pack.Number(o.Status.Source.Number), pin)
		}
	}
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return nil
	}
	return err
}

// warn records why a claim is not provisioned, unless that was recorded recently.
func (r *Volumes) warn(ctx context.Context, o *v1alpha1.VolumeObject, err error) {
	now := report{fmt.Sprintf("dataSource %v: %.800s", o.Status.Source, err), time.Now()}
	known, _ := r.reported.Load(pvc.HandleOf(o))
	last, _ := known.(report)
	if age := now.at.Sub(last.at); age > repeatEvent || age > releaseEvery && last.message != now.message {
		r.reported.Store(pvc.HandleOf(o), now)
		r.event(ctx, o, rules.Event{Warning: true, Reason: "ProvisioningFailed", Message: now.message})
	}
}

// event records an event on the claim of a Volume.
func (r *Volumes) event(ctx context.Context, o *v1alpha1.VolumeObject, e rules.Event) {
	r.Record(ctx, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: o.Namespace, Name: o.Spec.Claim,
		UID: types.UID(o.Labels[pvc.LabelUID])}}, e)
}

// progress records which slow step a claim is waiting for.
func (r *Volumes) progress(ctx context.Context, o *v1alpha1.VolumeObject, format string, args ...any) {
	r.event(ctx, o, rules.Event{Reason: "Provisioning", Message: fmt.Sprintf(format, args...)})
}
