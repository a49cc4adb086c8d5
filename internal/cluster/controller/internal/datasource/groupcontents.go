package datasource

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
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

// groupContentFinalizer is set by Kubernetes' snapshot-controller, which expects the driver to remove it.
const groupContentFinalizer = "groupsnapshot.storage.kubernetes.io/volumegroupsnapshotcontent-bound-protection"

// GroupContents reconciles the VolumeGroupSnapshotContents of Remora's driver, as Contents does for single
// snapshots. One Snapshot captures all members. Once it is stored, the content lists a handle for each
// member, from which Kubernetes' snapshot-controller creates a VolumeSnapshot.
type GroupContents struct{ Config }

// Reconcile takes the next step for one content.
func (r *GroupContents) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	c := &groupv1.VolumeGroupSnapshotContent{}
	err := r.Cached.Get(ctx, req.NamespacedName, c)
	if err != nil || c.Spec.Driver != pvc.Driver || needs.GroupContentReady(c) && c.DeletionTimestamp == nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	c = &groupv1.VolumeGroupSnapshotContent{} // a stale status could cause a second snapshot
	if err := r.Live.Get(ctx, req.NamespacedName, c); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	c.Status = cmp.Or(c.Status, &groupv1.VolumeGroupSnapshotContentStatus{})
	before := c.Status.DeepCopy()
	if needs.GroupContentReleased(c) {
		if err = r.span(ctx, "delete_content", c, func(ctx context.Context) error { return r.delete(ctx, c.DeepCopy()) }); err == nil || apierrors.IsConflict(err) {
			return reconcile.Result{}, err
		}
	} else if !needs.GroupContentReady(c) {
		c.Status.ReadyToUse = new(false)
		err = r.advance(ctx, c)
	}
	if ctx.Err() != nil {
		return reconcile.Result{}, ctx.Err()
	}
	if ref := c.Spec.VolumeGroupSnapshotRef; replaceError(&c.Status.Error, err) {
		r.Record(ctx, &groupv1.VolumeGroupSnapshot{Namespace: ref.Namespace, Name: ref.Name, UID: ref.UID},
			rules.Event{Warning: true, Reason: "SnapshotFailed", Message: *c.Status.Error.Message})
	}
	if reflect.DeepEqual(before, c.Status) {
		return reconcile.Result{RequeueAfter: contentRecheck}, nil
	}
	return reconcile.Result{RequeueAfter: contentRecheck}, r.Live.Status().Update(ctx, c)
}

// advance updates the status of a content that is not ready.
func (r *GroupContents) advance(ctx context.Context, c *groupv1.VolumeGroupSnapshotContent) error {
	h, err := needs.HandleOfGroupContent(c)
	if err != nil {
		return err
	} else if h.Class == "" {
		return r.take(ctx, c, h)
	} else if uploading, err := r.isUploading(ctx, h); uploading || err != nil {
		return err
	}
	g, err := r.group(ctx, h)
	if err != nil {
		return err
	}
	var members []groupv1.VolumeSnapshotInfo
	for _, text := range c.Spec.Source.VolumeHandles {
		of, err := pvc.ParseHandle(text)
		if err != nil {
			return err
		}
		member := h
		if member.Member = of.ID; of.Namespace != h.Namespace { // an imported volume has its own ID
			if o := r.State().VolumeNamed(h.Namespace, of.Name); o != nil {
				member.Member = o.ID()
			}
		}
		s, err := r.open(ctx, member)
		if err != nil {
			return err
		}
		members = append(members, groupv1.VolumeSnapshotInfo{VolumeHandle: text, SnapshotHandle: member.String(),
			CreationTime: new(g.Time.UnixNano()), ReadyToUse: new(true), RestoreSize: &s.manifest.Size})
	}
	c.Status.VolumeGroupSnapshotHandle, c.Status.ReadyToUse, c.Status.VolumeSnapshotInfoList = new(h.String()), new(true), members
	c.Status.CreationTime = cmp.Or(c.Status.CreationTime, new(metav1.NewTime(g.Time)))
	return nil
}

// take requests the Snapshot of a content, and records its handle once the volumes are frozen.
func (r *GroupContents) take(ctx context.Context, c *groupv1.VolumeGroupSnapshotContent, h pvc.SnapshotHandle) error {
	if err := r.checkClass(ctx, c); err != nil {
		return err
	}
	var of v1alpha1.SnapshotSpec
	var first *v1alpha1.VolumeObject
	for _, text := range c.Spec.Source.VolumeHandles {
		o, err := r.backedVolume(ctx, h.Namespace, text)
		if err != nil {
			return err
		} else if first = cmp.Or(first, o); r.bucketURL(o.Spec.Class) != r.bucketURL(first.Spec.Class) {
			return fmt.Errorf("claims %s and %s use different buckets (VolumeClasses %s and %s); allowed: one bucket for a "+
				"group; fix: select the claims of each bucket with a VolumeGroupSnapshot of its own",
				first.Spec.Claim, o.Spec.Claim, first.Spec.Class, o.Spec.Class)
		}
		of.Claims = append(of.Claims, o.Spec.Claim)
	}
	slices.Sort(of.Claims)
	st, err := r.ensureSnapshot(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, of)
	if h.Class = st.Class; st.Phase == v1alpha1.SnapshotUploading || st.Phase == v1alpha1.SnapshotStored {
		c.Status.VolumeGroupSnapshotHandle, c.Status.CreationTime = new(h.String()), &st.Time
	}
	return err
}

func (r *GroupContents) checkClass(ctx context.Context, c *groupv1.VolumeGroupSnapshotContent) error {
	if c.Spec.VolumeGroupSnapshotClassName == nil {
		return nil
	}
	var class groupv1.VolumeGroupSnapshotClass
	err := r.Live.Get(ctx, client.ObjectKey{Name: *c.Spec.VolumeGroupSnapshotClassName}, &class)
	// Kubernetes' storage suite repeats the deletion policy as a parameter.
	if class.Parameters["deletionPolicy"] == string(class.DeletionPolicy) {
		delete(class.Parameters, "deletionPolicy")
	}
	if len(class.Parameters) > 0 {
		return fmt.Errorf("VolumeGroupSnapshotClass %s has the parameters %v; allowed: none; fix: remove them, and set the "+
			"bucket in the claims' VolumeClass", class.Name, slices.Sorted(maps.Keys(class.Parameters)))
	}
	return client.IgnoreNotFound(err)
}

// delete applies the deletion policy, and then removes the finalizer.
func (r *GroupContents) delete(ctx context.Context, c *groupv1.VolumeGroupSnapshotContent) error {
	if !slices.Contains(c.Finalizers, groupContentFinalizer) {
		return nil
	}
	// An invalid handle names no data.
	if h, invalid := needs.HandleOfGroupContent(c); invalid == nil && c.Spec.DeletionPolicy == snapv1.VolumeSnapshotContentDelete {
		if err := r.deleteSnapshot(ctx, h); err != nil {
			return fmt.Errorf("%w; to leave the data in the bucket instead, set deletionPolicy: Retain in "+
				"VolumeGroupSnapshotContent %s", err, c.Name)
		}
	}
	c.Finalizers = slices.DeleteFunc(c.Finalizers, func(f string) bool { return f == groupContentFinalizer })
	return client.IgnoreNotFound(r.Live.Update(ctx, c))
}
