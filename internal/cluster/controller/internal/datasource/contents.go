package datasource

import (
	"cmp"
	"context"
	"errors"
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
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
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
	} else if h.Class == "" && metav1.HasAnnotation(c.ObjectMeta, needs.AnnotationGroupMember) {
		return nil // Kubernetes' snapshot-controller is about to set the handle
	} else if h.Class == "" {
		return r.take(ctx, c, h)
	} else if uploading, err := r.isUploading(ctx, h); uploading || err != nil {
		return err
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
	o, err := r.backedVolume(ctx, h.Namespace, *cmp.Or(c.Spec.Source.VolumeHandle, new("")))
	if err = cmp.Or(r.checkClass(ctx, c), err); err != nil {
		return err
	}
	st, err := r.ensureSnapshot(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, v1alpha1.SnapshotSpec{Claim: o.Spec.Claim})
	if h.Class = st.Class; st.Phase == v1alpha1.SnapshotUploading || st.Phase == v1alpha1.SnapshotStored {
		c.Status.SnapshotHandle, c.Status.CreationTime, c.Status.RestoreSize = new(h.String()), new(st.Time.UnixNano()), new(o.Spec.Size)
	}
	return err
}

// backedVolume returns the Volume that a volumeHandle names in a namespace. It must have a bucket.
func (c *Config) backedVolume(ctx context.Context, namespace, handle string) (*v1alpha1.VolumeObject, error) {
	of, err := pvc.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	o := &v1alpha1.VolumeObject{}
	switch err := c.Cached.Get(ctx, client.ObjectKey{Namespace: namespace, Name: of.Name}, o); {
	case client.IgnoreNotFound(err) != nil:
		return nil, err
	case !of.Names(o):
		return nil, fmt.Errorf("the Volume %s does not exist in namespace %s; see the claim's events", of, namespace)
	case c.bucketURL(o.Spec.Class) == "":
		return nil, fmt.Errorf("VolumeClass %s of claim %s has no bucket to store the snapshot in; fix: set the Helm value "+
			"localBucket.enabled, or add spec.bucket to the class; then restart the claim's pods", o.Spec.Class, o.Spec.Claim)
	}
	return o, nil
}

// isUploading reports whether a frozen snapshot has yet to reach the bucket. It fails if it never will.
func (c *Config) isUploading(ctx context.Context, h pvc.SnapshotHandle) (bool, error) {
	var o v1alpha1.Snapshot
	err := c.Cached.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, &o)
	switch {
	case o.Status.Phase == v1alpha1.SnapshotFailed:
		return false, fmt.Errorf("the upload has failed; fix: take a new snapshot. Cause: %s", o.Status.Message)
	case o.Status.Phase == v1alpha1.SnapshotUploading && o.Status.Reason == v1alpha1.SnapshotBucketFull:
		return true, errors.New(o.Status.Message)
	}
	return o.Status.Phase == v1alpha1.SnapshotUploading, client.IgnoreNotFound(err)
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
		if err == nil && c.Spec.DeletionPolicy == snapv1.VolumeSnapshotContentDelete && h.Member == "" {
			err = r.deleteSnapshot(ctx, h)
		} else if err == nil && c.Spec.DeletionPolicy == snapv1.VolumeSnapshotContentDelete {
			err = r.releaseMember(ctx, h)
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
	if replaceError(&c.Status.Error, err) {
		r.event(ctx, c, rules.Event{Warning: true, Reason: "SnapshotFailed", Message: *c.Status.Error.Message})
	}
}

// replaceError updates the error in the status of a content, and reports whether it has stored a new one.
func replaceError(status **snapv1.VolumeSnapshotError, err error) bool {
	if err == nil {
		*status = nil
		return false
	}
	text, was := fmt.Sprintf("%.900s", err), *status
	// Messages of the bucket may differ in each attempt, and each update triggers the next attempt.
	if was != nil && (reflect.DeepEqual(was.Message, &text) || was.Time != nil && time.Since(was.Time.Time) < retakeAfter) {
		return false
	}
	*status = &snapv1.VolumeSnapshotError{Message: &text, Time: new(metav1.Now())}
	return true
}

// event records an event on the VolumeSnapshot of a content.
func (r *Contents) event(ctx context.Context, c *snapv1.VolumeSnapshotContent, e rules.Event) {
	ref := c.Spec.VolumeSnapshotRef
	r.Record(ctx, &snapv1.VolumeSnapshot{Namespace: ref.Namespace, Name: ref.Name, UID: ref.UID}, e)
}
