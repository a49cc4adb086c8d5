package datasource

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/pvc"
)

const (
	prepareEvery = 200 * time.Millisecond // such a poll reads only the cache
	// A failure is reported again after repeatEvent, or after changedEvent if its message has changed.
	// doctor considers it resolved after 10 minutes without an event.
	repeatEvent  = 5 * time.Minute
	changedEvent = 15 * time.Second
)

// Volumes gives the Volumes of claims the data of their dataSource:
//
//  1. It finds the snapshot, which for a clone it takes first, and records it in status.source.
//  2. It pins the snapshot, and sets spec.from. Only then does the claim get a PersistentVolume, so a
//     bound claim keeps its data whatever happens to the source.
//  3. The first pod's sidecar restores the snapshot lazily. Each replica has a pin of its own.
//  4. It restores its pin if a catalog repair has lost it.
//  5. When status.independent is set, or the volume is purged, it drops all pins and all temporary
//     snapshots. A missing pin is no evidence that the restore has ended.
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

// Pending returns the volumes and recoverable tombstones that have a dataSource. Volumes.Reconcile asks
// to be called again for as long as that is so.
func Pending(s *rules.State) map[pvc.Handle]bool {
	keys := map[pvc.Handle]bool{}
	for _, o := range s.Volumes {
		if o.Status.Source.Kind != "" {
			keys[pvc.HandleOf(o)] = true
		}
	}
	for _, m := range s.Tombstones {
		if t, err := s.Tombstone(m); err == nil && !t.Purge && t.Volume.Status.Source.Kind != "" {
			keys[pvc.HandleOf(t.Volume)] = true
		}
	}
	return keys
}

// Releasable returns the volumes and tombstones whose dataSource Volumes.Reconcile can release now.
func Releasable(s *rules.State) map[pvc.Handle]bool {
	keys := map[pvc.Handle]bool{}
	for _, o := range s.Volumes {
		if releasable(o) {
			keys[pvc.HandleOf(o)] = true
		}
	}
	for _, m := range s.Tombstones {
		if t, err := s.Tombstone(m); err == nil && s.AwaitsSourceRelease(t) {
			keys[pvc.HandleOf(t.Volume)] = true
		}
	}
	return keys
}

// releasable reports whether a Volume has been mounted, and no longer needs its dataSource.
func releasable(o *v1alpha1.VolumeObject) bool {
	// A restore of etcd can lose the record of the first pod, but not that of its restore.
	mounted := o.Status.Phase == v1alpha1.VolumeReady && (o.HadPod() || o.Status.RestoredFrom != "")
	return o.Status.Source.Kind != "" && mounted && !needs.ReadsSource(o)
}

// Reconcile takes the next step for a Volume or its tombstone.
func (r *Volumes) Reconcile(ctx context.Context, h pvc.Handle) (reconcile.Result, error) {
	o := &v1alpha1.VolumeObject{}
	if err := r.Cached.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, o); client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, err
	}
	switch o = o.DeepCopy(); {
	case o.ID() != h.ID:
		return r.reconcileDeleted(ctx, h)
	case o.Status.Source.Kind == "":
		r.reported.Delete(h)
		return reconcile.Result{}, nil
	case volume.ActivityOf(o).Is(volume.Cloning|volume.Importing) && o.DeletionTimestamp == nil:
		err := r.prepare(ctx, o)
		r.warn(ctx, o, "ProvisioningFailed", err)
		return reconcile.Result{RequeueAfter: prepareEvery}, err
	case releasable(o):
		if err := r.release(ctx, o); err != nil {
			return reconcile.Result{}, err
		}
		r.reported.Delete(h)
		return reconcile.Result{}, r.update(ctx, o, o.Volume())
	}
	return reconcile.Result{RequeueAfter: repinEvery}, r.repin(ctx, o, needs.Objects{Volumes: []*v1alpha1.VolumeObject{o}})
}

// reconcileDeleted keeps the source of a deleted volume pinned, and releases it after the purge.
func (r *Volumes) reconcileDeleted(ctx context.Context, h pvc.Handle) (reconcile.Result, error) {
	s := r.State()
	for _, m := range s.Tombstones {
		switch t, err := s.Tombstone(m); {
		case err != nil || pvc.HandleOf(t.Volume) != h:
		case !t.Purge:
			return reconcile.Result{RequeueAfter: repinEvery}, r.repin(ctx, t.Volume, needs.Objects{Tombstones: []volume.Tombstone{t}})
		case s.AwaitsSourceRelease(t):
			t.Volume = t.Volume.DeepCopy()
			if err := r.release(ctx, t.Volume); err != nil {
				return reconcile.Result{}, err
			}
			r.reported.Delete(h)
			return reconcile.Result{}, r.Live.Update(ctx, t.ConfigMap(m.ResourceVersion))
		}
	}
	r.reported.Delete(h)
	return reconcile.Result{}, nil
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

// release drops a volume's pins and temporary snapshots, finishes the deletions that the pins had
// delayed, and clears status.source in o.
func (r *Volumes) release(ctx context.Context, o *v1alpha1.VolumeObject) error {
	return r.span(ctx, "release_source", o, func(ctx context.Context) (err error) {
		source := o.Status.Source
		if source.ID != "" {
			err = r.unpin(ctx, o)
		}
		if err == nil && r.bucketURL(source.Class) != "" {
			if err = r.deleteSnapshot(ctx, temporarySnapshot(o)); errors.Is(err, catalogue.ErrOtherSite) {
				r.event(ctx, o, rules.Event{Warning: true, Reason: "DeletionRefused", Message: fmt.Sprintf("the temporary snapshot %s "+
					"stays, because another site has taken over %v; fix: delete it at the active site", temporarySnapshot(o).Name, source)})
				err = nil
			}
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

// warn records a failure as an event of the claim, unless that was done recently. err may be nil.
func (r *Volumes) warn(ctx context.Context, o *v1alpha1.VolumeObject, reason string, err error) {
	if err == nil || apierrors.IsConflict(err) || ctx.Err() != nil {
		return
	}
	now := report{fmt.Sprintf("dataSource %v: %.800s", o.Status.Source, err), time.Now()}
	known, _ := r.reported.Load(pvc.HandleOf(o))
	last, _ := known.(report)
	if age := now.at.Sub(last.at); age > repeatEvent || age > changedEvent && last.message != now.message {
		r.reported.Store(pvc.HandleOf(o), now)
		r.event(ctx, o, rules.Event{Warning: true, Reason: reason, Message: now.message})
	}
}

// event records an event on the claim of a Volume.
func (r *Volumes) event(ctx context.Context, o *v1alpha1.VolumeObject, e rules.Event) {
	r.Record(ctx, &corev1.PersistentVolumeClaim{Namespace: o.Namespace, Name: o.Spec.Claim,
		UID: types.UID(o.Labels[pvc.LabelUID])}, e)
}

// progress records which slow step a claim is waiting for.
func (r *Volumes) progress(ctx context.Context, o *v1alpha1.VolumeObject, format string, args ...any) {
	r.event(ctx, o, rules.Event{Reason: "Provisioning", Message: fmt.Sprintf(format, args...)})
}
