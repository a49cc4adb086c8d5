package datasource

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cluster/controller/rules"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/pvc"
)

// contentFinalizer is set by Kubernetes' snapshot-controller, which expects the driver to remove it.
const contentFinalizer = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"

const contentRecheck = 5 * time.Second

// Contents reconciles the VolumeSnapshotContents of Remora's driver. It takes the place of the
// csi-snapshotter container of other drivers.
//
// A content gets its handle and creation time once the volume is frozen, and becomes ready once the
// snapshot is in the bucket. Backup tools resume the application after the first step, so a snapshot
// that fails later is never taken again.
type Contents struct {
	Config
	failing sync.Map // UIDs of the contents whose pin could not be confirmed
}

// Reconcile takes the next step for one content.
func (r *Contents) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	c := &snapv1.VolumeSnapshotContent{}
	err := r.Cached.Get(ctx, req.NamespacedName, c)
	if err != nil || c.Spec.Driver != pvc.Driver {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if needs.ContentReady(c) && c.DeletionTimestamp == nil {
		return r.repin(ctx, c)
	}
	c = &snapv1.VolumeSnapshotContent{} // a stale status could cause a second snapshot
	if err := r.Live.Get(ctx, req.NamespacedName, c); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	c.Status = cmp.Or(c.Status, &snapv1.VolumeSnapshotContentStatus{})
	before := c.Status.DeepCopy()
	if needs.ContentReleased(c) {
		if err = r.span(ctx, "delete_content", c, func(ctx context.Context) error { return r.delete(ctx, c.DeepCopy()) }); err == nil || apierrors.IsConflict(err) {
			return reconcile.Result{}, err
		}
	} else if !needs.ContentReady(c) {
		c.Status.ReadyToUse = new(false)
		err = r.advance(ctx, c)
	}
	if ctx.Err() != nil {
		return reconcile.Result{}, ctx.Err()
	}
	if r.setError(ctx, c, err); reflect.DeepEqual(before, c.Status) {
		return reconcile.Result{RequeueAfter: contentRecheck}, nil
	}
	return reconcile.Result{RequeueAfter: contentRecheck}, r.Live.Status().Update(ctx, c)
}

// advance updates the status of a content that is not ready.
func (r *Contents) advance(ctx context.Context, c *snapv1.VolumeSnapshotContent) error {
	h, err := needs.HandleOfContent(c)
	if err != nil {
		return err
	} else if h.Class == "" {
		return r.take(ctx, c, h)
	}
	var o v1alpha1.Snapshot
	switch err := r.Cached.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, &o); {
	case client.IgnoreNotFound(err) != nil || o.Status.Phase == v1alpha1.SnapshotUploading:
		return err
	case o.Status.Phase == v1alpha1.SnapshotFailed:
		return fmt.Errorf("the upload has failed; fix: create a new VolumeSnapshot. Cause: %s", o.Status.Message)
	}
	s, err := r.open(ctx, h)
	if err != nil {
		return err
	}
	if _, err := r.Inventory(h.Namespace, h.Class).PinForContent(ctx, h.Name, c.Name); err != nil {
		return fmt.Errorf("protect the snapshot from retention: %w", err)
	}
	c.Status.SnapshotHandle, c.Status.ReadyToUse = new(h.String()), new(true)
	c.Status.CreationTime = cmp.Or(c.Status.CreationTime, new(s.time.UnixNano()))
	if s.manifest != nil {
		c.Status.RestoreSize = &s.manifest.Size
	}
	return nil
}

// take requests the Snapshot of a content, and records its handle once the volume is frozen.
func (r *Contents) take(ctx context.Context, c *snapv1.VolumeSnapshotContent, h pvc.SnapshotHandle) error {
	of, err := pvc.ParseHandle(*cmp.Or(c.Spec.Source.VolumeHandle, new("")))
	if err = cmp.Or(err, r.checkClass(ctx, c)); err != nil {
		return err
	}
	var o v1alpha1.VolumeObject
	switch err := r.Cached.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: of.Name}, &o); {
	case client.IgnoreNotFound(err) != nil:
		return err
	case pvc.HandleOf(&o) != of:
		return fmt.Errorf("the Volume %s does not exist in namespace %s; see the claim's events", of, h.Namespace)
	case r.bucketURL(o.Spec.Class) == "":
		return fmt.Errorf("VolumeClass %s of claim %s has no bucket to store the snapshot in; fix: add spec.bucket to the "+
			"class, and restart the claim's pods", o.Spec.Class, o.Spec.Claim)
	}
	st, err := r.ensureSnapshot(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, o.Spec.Claim)
	if h.Class = st.Class; st.Phase == v1alpha1.SnapshotUploading || st.Phase == v1alpha1.SnapshotStored {
		c.Status.SnapshotHandle, c.Status.CreationTime, c.Status.RestoreSize = new(h.String()), new(st.Time.UnixNano()), new(o.Spec.Size)
	}
	return err
}

func (r *Contents) checkClass(ctx context.Context, c *snapv1.VolumeSnapshotContent) error {
	if c.Spec.VolumeSnapshotClassName == nil {
		return nil
	}
	var class snapv1.VolumeSnapshotClass
	err := r.Live.Get(ctx, client.ObjectKey{Name: *c.Spec.VolumeSnapshotClassName}, &class)
	if len(class.Parameters) > 0 {
		return fmt.Errorf("VolumeSnapshotClass %s has the parameters %v; allowed: none; fix: remove them, and set the "+
			"bucket in the claim's VolumeClass", class.Name, slices.Sorted(maps.Keys(class.Parameters)))
	}
	return client.IgnoreNotFound(err)
}

// delete applies the deletion policy, and then removes the finalizer.
func (r *Contents) delete(ctx context.Context, c *snapv1.VolumeSnapshotContent) error {
	if !slices.Contains(c.Finalizers, contentFinalizer) {
		return nil
	}
	// An invalid handle names no data.
	if h, invalid := needs.HandleOfContent(c); invalid == nil {
		err := r.unpin(ctx, c, h)
		if err == nil && c.Spec.DeletionPolicy == snapv1.VolumeSnapshotContentDelete {
			err = r.deleteSnapshot(ctx, h)
		}
		if err != nil {
			return fmt.Errorf("%w; to leave the data in the bucket instead, set deletionPolicy: Retain in "+
				"VolumeSnapshotContent %s", err, c.Name)
		}
	}
	c.Finalizers = slices.DeleteFunc(c.Finalizers, func(f string) bool { return f == contentFinalizer })
	return client.IgnoreNotFound(r.Live.Update(ctx, c))
}

// setError puts an error into the status, and records each new one as an event of the VolumeSnapshot.
func (r *Contents) setError(ctx context.Context, c *snapv1.VolumeSnapshotContent, err error) {
	if err == nil {
		c.Status.Error = nil
		return
	}
	text, was := fmt.Sprintf("%.900s", err), c.Status.Error
	// Messages of the bucket may differ in each attempt, and each update triggers the next attempt.
	if was != nil && (reflect.DeepEqual(was.Message, &text) || was.Time != nil && time.Since(was.Time.Time) < retakeAfter) {
		return
	}
	c.Status.Error = &snapv1.VolumeSnapshotError{Message: &text, Time: new(metav1.Now())}
	r.event(ctx, c, rules.Event{Warning: true, Reason: "SnapshotFailed", Message: text})
}

// event records an event on the VolumeSnapshot of a content.
func (r *Contents) event(ctx context.Context, c *snapv1.VolumeSnapshotContent, e rules.Event) {
	ref := c.Spec.VolumeSnapshotRef
	r.Record(ctx, &snapv1.VolumeSnapshot{ObjectMeta: metav1.ObjectMeta{Namespace: ref.Namespace, Name: ref.Name, UID: ref.UID}}, e)
}
