package datasource

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	snapv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/needs"
	"github.com/remora-storage/remora/volume/pvc"
)

// resolve takes the next step toward recording in status.source where a volume's data comes from.
func (r *Volumes) resolve(ctx context.Context, o *v1alpha1.VolumeObject) error {
	source := o.Status.Source
	if err := r.checkGrant(ctx, source.Namespace, o); err != nil {
		return err
	}
	if source.Kind == v1alpha1.SourceVolumeSnapshot {
		h, err := r.handleOfVolumeSnapshot(ctx, source)
		if err != nil {
			return err
		}
		return r.use(ctx, o, h)
	}
	if source.Class == "" {
		return r.chooseMethod(ctx, o)
	}
	h := temporarySnapshot(o)
	if r.needsOtherMethod(ctx, o) {
		if err := r.deleteSnapshot(ctx, h); err != nil {
			return err
		}
		o.Status.Source.Class = ""
		return r.update(ctx, o, o.Volume())
	}
	key := client.ObjectKey{Namespace: h.Namespace, Name: h.Name}
	// The Snapshot is also missing after its release, which the cached Volume may not show yet.
	if apierrors.IsNotFound(r.Cached.Get(ctx, key, &v1alpha1.Snapshot{})) {
		var live v1alpha1.VolumeObject
		if err := r.Live.Get(ctx, client.ObjectKeyFromObject(o), &live); err != nil || live.ResourceVersion != o.ResourceVersion {
			return client.IgnoreNotFound(err)
		}
	}
	st, err := r.ensureSnapshot(ctx, key, v1alpha1.SnapshotSpec{Claim: source.Name})
	if st.Phase == v1alpha1.SnapshotStored {
		return r.use(ctx, o, h)
	} else if st.Phase == v1alpha1.SnapshotUploading && st.Message != "" {
		return errors.New(st.Message)
	}
	return err
}

// needsOtherMethod reports whether the temporary snapshot of a clone has failed, and its source no longer
// admits another one, for example because it has been superseded since.
func (r *Volumes) needsOtherMethod(ctx context.Context, o *v1alpha1.VolumeObject) bool {
	h, s := temporarySnapshot(o), &v1alpha1.Snapshot{}
	from := r.State().VolumeNamed(h.Namespace, o.Status.Source.Name)
	return from != nil && volume.ActivityOf(from).Admit(volume.ToSnapshot).Verdict == volume.Refuse &&
		r.Cached.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, s) == nil && s.Status.Phase == v1alpha1.SnapshotFailed
}

// temporarySnapshot returns the snapshot that is taken to clone a claim.
func temporarySnapshot(o *v1alpha1.VolumeObject) pvc.SnapshotHandle {
	return pvc.SnapshotHandle{Namespace: o.Status.Source.Namespace, Class: o.Status.Source.Class, Name: inventory.ClonePrefix + o.ID()}
}

func (r *Volumes) checkGrant(ctx context.Context, from string, to *v1alpha1.VolumeObject) error {
	var namespace corev1.Namespace
	err := r.Cached.Get(ctx, client.ObjectKey{Name: from}, &namespace)
	return cmp.Or(client.IgnoreNotFound(err), pvc.CheckSource(to.Status.Source.Kind, from, &namespace, to.Namespace))
}

// handleOfVolumeSnapshot reads from the API server, because a cache cannot start without the CRDs.
func (r *Volumes) handleOfVolumeSnapshot(ctx context.Context, source v1alpha1.SourceStatus) (h pvc.SnapshotHandle, _ error) {
	var s snapv1.VolumeSnapshot
	notReady := errors.New("the VolumeSnapshot is not ready yet; if that persists, see its events")
	switch err := r.Live.Get(ctx, client.ObjectKey{Namespace: source.Namespace, Name: source.Name}, &s); {
	case apimeta.IsNoMatchError(err):
		return h, errors.New("the cluster has no VolumeSnapshot CRD; fix: install Kubernetes' snapshot-controller and its CRDs")
	case apierrors.IsNotFound(err):
		return h, errors.New("the VolumeSnapshot does not exist; fix: create it, or recreate the claim with another dataSource")
	case err != nil || s.Status == nil || s.Status.BoundVolumeSnapshotContentName == nil:
		return h, cmp.Or(err, notReady)
	}
	var c snapv1.VolumeSnapshotContent
	switch err := r.Live.Get(ctx, client.ObjectKey{Name: *s.Status.BoundVolumeSnapshotContentName}, &c); {
	case err != nil:
		return h, err
	case c.Spec.VolumeSnapshotRef.UID != s.UID:
		return h, fmt.Errorf("VolumeSnapshotContent %s is bound to another VolumeSnapshot; fix: use that one", c.Name)
	case c.Spec.Driver != pvc.Driver:
		return h, fmt.Errorf("the snapshot belongs to the driver %s; allowed: %s; fix: restore it with its own driver, "+
			"and copy the files", c.Spec.Driver, pvc.Driver)
	case !needs.ContentReady(&c):
		return h, notReady
	}
	return needs.HandleOfContent(&c)
}

// chooseMethod decides whether a claim is cloned through a snapshot or from a replica.
func (r *Volumes) chooseMethod(ctx context.Context, o *v1alpha1.VolumeObject) error {
	source := &o.Status.Source
	from := r.State().Bound[source.Namespace+"/"+source.Name]
	if source.Kind == v1alpha1.SourceVolume {
		if from = r.State().VolumeNamed(source.Namespace, source.Name); from == nil || pvc.HandleOf(from).String() != o.Status.ImportedFrom {
			return fmt.Errorf("the Volume was deleted before it was copied; fix: kubectl remora undelete -n %s %s", source.Namespace, source.Name)
		}
	} else if from == nil {
		return errors.New("the claim does not exist, is not bound yet, or belongs to another driver; allowed: bound claims of " +
			pvc.Driver + "; fix: start a pod on it, or recreate this claim with another dataSource")
	}
	if err := r.checkFitOfVolume(o, from); err != nil {
		return err
	}
	switch a := volume.ActivityOf(from); {
	case a.Admit(volume.ToClone).Verdict != volume.Admit:
		return a.Admit(volume.ToClone).Err()
	case a.Is(volume.Superseded) && (o.Spec.ReadOnly || from.Namespace != o.Namespace):
		return errors.New("the claim was superseded, so only a writable claim of its own namespace can clone it; fix: " +
			"clone it there first, and use that clone as the dataSource")
	case a.Is(volume.Superseded):
		source.Volume = from.Name // it may not store snapshots
	case r.bucketURL(from.Spec.Class) != "" && r.bucketURL(o.Spec.Class) != "":
		source.Class = from.Spec.Class
	case o.Spec.ReadOnly || from.Spec.ReadOnly || from.Namespace != o.Namespace:
		return fmt.Errorf("ReadOnlyMany and clones into another namespace need a bucket in both VolumeClasses (%s and %s); "+
			"fix: add spec.bucket, and restart the source's pods", from.Spec.Class, o.Spec.Class)
	default:
		source.Volume = from.Name
	}
	err := r.update(ctx, o, o.Volume())
	if err == nil && o.Status.Source.Kind == v1alpha1.SourceVolume {
		r.event(ctx, o, rules.Event{Reason: "VolumeImporting", Message: fmt.Sprintf("copying the data of %v under a new key; "+
			"pods start afterward", o.Status.Source)})
	} else if err == nil && o.Status.Source.Class != "" {
		r.progress(ctx, o, "uploading the changes of claim %s as Snapshot %s", o.Status.Source.Name, temporarySnapshot(o).Name)
	}
	return err
}

func encrypts(s *rules.State, class string) bool {
	return s.Classes[class].Sealing != v1alpha1.SealingOff
}

// checkFitOfVolume is CheckFit for the current properties of a source Volume.
func (r *Volumes) checkFitOfVolume(o, from *v1alpha1.VolumeObject) error {
	return CheckFit(r.State(), o, from.Spec.Size, cmp.Or(from.Status.FSType, from.Spec.FS), encrypts(r.State(), from.Spec.Class))
}

// CheckFit returns an error if a volume cannot hold a source with the given properties.
func CheckFit(s *rules.State, o *v1alpha1.VolumeObject, size int64, fsType string, encrypted bool) error {
	mode := func(fsType string) string {
		if fsType == "" {
			return "mode filesystem"
		}
		return "mode block with " + fsType
	}
	const sameClass = "fix: recreate the claim with a StorageClass like that of the source"
	switch {
	case size > o.Spec.Size:
		return fmt.Errorf("the source has %s, but the claim requests %s; fix: recreate the claim with at least %[1]s",
			v1alpha1.FormatSize(size), v1alpha1.FormatSize(o.Spec.Size))
	case fsType == v1alpha1.FSNone && !o.Raw():
		return errors.New("the source is a raw device, but the claim has volumeMode Filesystem; fix: recreate the claim with volumeMode: Block")
	case fsType != o.Spec.FS && fsType != meta.DiskUnformatted && o.Raw():
		return fmt.Errorf("the source has %s, but the claim has volumeMode Block; fix: recreate the claim without volumeMode", mode(fsType))
	case fsType != o.Spec.FS && (fsType != meta.DiskUnformatted || o.Spec.FS == ""):
		return fmt.Errorf("the source has %s, but the claim has %s; %s", mode(fsType), mode(o.Spec.FS), sameClass)
	case encrypted != encrypts(s, o.Spec.Class):
		return fmt.Errorf("the source and VolumeClass %s differ in sealing; %s", o.Spec.Class, sameClass)
	}
	return nil
}

// use records a stored snapshot as a volume's source, after copying it if necessary.
func (r *Volumes) use(ctx context.Context, o *v1alpha1.VolumeObject, h pvc.SnapshotHandle) error {
	if err := r.checkGrant(ctx, h.Namespace, o); err != nil { // a content may name any namespace's snapshot
		return err
	} else if r.bucketURL(o.Spec.Class) == "" {
		return fmt.Errorf("VolumeClass %s has no bucket to restore from; fix: recreate the claim with a StorageClass of "+
			"VolumeClass %s", o.Spec.Class, h.Class)
	}
	s, err := r.open(ctx, h)
	if err != nil {
		return err
	} else if from, _ := pvc.ParseHandle(o.Status.ImportedFrom); from.ID != "" && !r.isOf(s, from) {
		return fmt.Errorf("snapshot %s was taken of a claim that has the name of the Volume; fix: delete that claim and the snapshot", h)
	} else if s.manifest == nil {
		return r.startEmpty(ctx, o)
	}
	fsType, err := s.browser().FSType(ctx, s.manifest.Number)
	if err = cmp.Or(err, CheckFit(r.State(), o, s.manifest.Size, fsType, s.catalog.Keys != nil)); err != nil {
		return err
	}
	if h.Namespace != o.Namespace || r.bucketURL(h.Class) != r.bucketURL(o.Spec.Class) {
		if s, err = r.ensureCopy(ctx, o, s); err != nil {
			return fmt.Errorf("copy the snapshot: %w", err)
		}
	}
	o.Status.Source.ID, o.Status.Source.Number = string(s.catalog.Volume), uint64(s.manifest.Number)
	return r.update(ctx, o, o.Volume())
}

// isOf reports whether a snapshot has the data of a Volume, which may not have been mounted yet.
func (r *Volumes) isOf(s stored, h pvc.Handle) bool {
	if s.catalog != nil && string(s.catalog.Volume) == h.ID {
		return true
	}
	o := r.State().VolumeNamed(h.Namespace, h.Name)
	return o != nil && o.ID() == h.ID && o.Status.Phase == v1alpha1.VolumePending
}

// startEmpty turns o into an ordinary new volume, because its source had never been mounted.
func (r *Volumes) startEmpty(ctx context.Context, o *v1alpha1.VolumeObject) error {
	if o.Spec.ReadOnly {
		return errors.New("the source had never been mounted, so there is nothing to read; fix: fill it, and recreate this claim")
	}
	if err := r.release(ctx, o); err != nil {
		return err
	}
	r.progress(ctx, o, "the volume starts empty, because its dataSource had never been mounted")
	o.Status.Replicas = o.Spec.Replicas
	return r.update(ctx, o, o.Volume())
}

// NeverWritten reports whether a Volume, as just read from the API server, is certain to be empty.
func NeverWritten(o *v1alpha1.VolumeObject) bool {
	return o.Status.Phase == v1alpha1.VolumePending && !o.HadPod() && o.Spec.From == "" &&
		!volume.ActivityOf(o).Is(volume.AwaitingData)
}
